"""A test of a module that creates its client when it is imported."""

import synod

client = synod.connect(lazy=True)
signups = client.queue("signups")


def test_signup_is_queued(synod_client: synod.Client) -> None:
    signups.push("alice")
    assert synod_client.queue("signups").pop() == [b"alice"]
