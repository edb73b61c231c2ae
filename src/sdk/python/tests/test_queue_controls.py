"""The pause, the options and the counts of a queue."""

import synod
from synod import Client


def test_pause_outlasts_options_and_deliveries_are_counted(synod_client: Client) -> None:
    jobs = synod_client.queue("controlled", synod.TEXT)
    options = synod.QueueOptions(max_rate=5, rate_period=60, dead_max_age=3600)
    assert not jobs.pause()
    jobs.configure(options)
    jobs.configure(synod.QueueOptions())
    jobs.push("a")
    assert (jobs.options(), jobs.receive(), jobs.status().paused) == (options, [], True)
    assert jobs.resume()
    jobs.receive()[0].ack()
    status = jobs.status()
    assert (status.paused, status.suspects, status.outcomes) == (False, 0, synod.DeliveryCounts(succeeded=1))
    jobs.configure(synod.QueueOptions(max_rate=0, dead_max_age=0))
    assert jobs.options() == synod.QueueOptions()
