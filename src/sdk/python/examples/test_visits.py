"""A test of a program that uses Synod. pytest runs it against a group of its own."""

import synod


def test_visits_are_counted(synod_client: synod.Client) -> None:
    assert synod_client.counter("visits").increment() == 1
