"""The idempotency keys that the client chooses. The cluster remembers only the last write of each slot."""

import os


class Slot:
    """Makes the keys of writes that are sent one after another."""

    def __init__(self) -> None:
        self.process = os.getpid()
        self._id = os.urandom(16).hex()
        self._number = 0

    def next_key(self) -> str:
        """Its tail is random, so that the clone of a machine never gets the response to its original's write."""
        self._number += 1
        return f"slot.{self._id}.{self._number}.{os.urandom(8).hex()}"


# All clients share these, so a program that makes a client for each job needs no more. Threads need no lock for them.
_free: list[Slot] = []


def take_slot() -> Slot:
    while True:
        try:
            slot = _free.pop()
        except IndexError:
            return Slot()
        # After a fork, the parent goes on using its slots.
        if slot.process == os.getpid():
            return slot


def give_back(slot: Slot) -> None:
    _free.append(slot)
