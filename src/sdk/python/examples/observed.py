"""The state of the connection, and traces. Start `synod dev` before."""

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

import synod

provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(ConsoleSpanExporter(formatter=lambda span: f"{span.name}\n")))
trace.set_tracer_provider(provider)

client = synod.connect(tracer=trace.get_tracer("synod"))
for connected in client.watch_connection():
    print("connected", connected)
    break

client.counter("observed").increment()
client.close()
