"""DNS for containers, with a cache on each machine that also remembers missing names."""

import socket
import socketserver
import struct
import threading
import time

from runtime import GATEWAY

HEADER_BYTES = 12
RECURSIVE_RESPONSE = 0x8180
NO_SUCH_NAME = 3
TYPE_A = 1


class NameServer(socketserver.UDPServer):
    def __init__(self, cache_seconds):
        super().__init__((GATEWAY, 53), None)
        self.addresses = {}
        # By the address of the container that asks.
        self.machines = {}
        self._cache_seconds = cache_seconds
        self._cache = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def remember(self, machine, name, address, seconds):
        self._cache[machine, name] = (address, time.monotonic() + seconds)

    def _resolve(self, machine, name):
        if (machine, name) not in self._cache or self._cache[machine, name][1] <= time.monotonic():
            self.remember(machine, name, self.addresses.get(name), self._cache_seconds)
        return self._cache[machine, name][0]

    def finish_request(self, request, client):
        packet, server = request
        encoded_name, _, rest = packet[HEADER_BYTES:].partition(b"\0")
        question = encoded_name + b"\0" + rest[:4]
        address = self._resolve(self.machines.get(client[0]), ".".join(labels(encoded_name)))
        answers = []
        if address and int.from_bytes(rest[:2], "big") == TYPE_A:
            answers.append(question + struct.pack("!IH4s", 0, 4, socket.inet_aton(address)))
        flags = RECURSIVE_RESPONSE | (0 if address else NO_SUCH_NAME)
        header = struct.pack("!2sHHH4x", packet[:2], flags, 1, len(answers))
        server.sendto(b"".join([header, question, *answers]), client)


def labels(encoded):
    while encoded:
        yield encoded[1 : 1 + encoded[0]].decode()
        encoded = encoded[1 + encoded[0] :]
