"""Feature flags that a program reads without a request."""

import synod

with synod.connect() as client:
    client.map("flags").put("sale", "on")

    flags = client.map("flags").local_copy()
    if (sale := flags.get("sale")) and flags.current:
        print(sale.value)
