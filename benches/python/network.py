"""Hosts on one machine with a delay between them. It needs root, the program `ip`, and /dev/net/tun.

Each host is a network namespace whose only way out is a TUN device. A thread carries the packets between the devices.
So the delay also applies to the opening of a connection, and never to two processes of one host.
"""

import ctypes
import fcntl
import os
import select
import socket
import struct
import subprocess
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from threading import Event, Thread

from lab import installed

LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
# IFF_TUN and IFF_NO_PI: the device passes bare IP packets.
TUN_FLAGS = 0x1001
DEVICE = "tun0"
# No host listens there, so the refusal takes one round trip.
CLOSED_PORT = 1


def checked(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace; distant hosts need root")


class Network(ExitStack):
    """Within its block, the calling thread and the processes that it starts are on the first host."""

    def __init__(self) -> None:
        super().__init__()
        self.devices: dict[str, int] = {}
        # Pairs of hosts whose packets are dropped.
        self.cuts: set[frozenset[str]] = set()
        self.delay = 0.0
        self.ends = Event()
        self.enter_context(self.new_host())
        carrier = Thread(target=self.carry)
        carrier.start()
        self.callback(carrier.join)
        self.callback(self.ends.set)

    @contextmanager
    def new_host(self) -> Iterator[str]:
        """Gives its address. The processes that are started in the block run there."""
        address = f"10.0.0.{len(self.devices) + 1}"
        with open("/proc/thread-self/ns/net", "rb") as former:
            checked(LIBC.unshare(CLONE_NEWNET))
            try:
                device = os.open("/dev/net/tun", os.O_RDWR)
                fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), TUN_FLAGS))
                commands = f"link set lo up\naddress add {address}/24 dev {DEVICE}\nlink set {DEVICE} up\n"
                subprocess.run([installed("ip"), "-batch", "-"], input=commands, text=True, check=True)
                self.devices[address] = device
                yield address
            finally:
                checked(LIBC.setns(former.fileno(), CLONE_NEWNET))

    def carry(self) -> None:
        on_their_way: deque[tuple[float, int, bytes]] = deque()
        while not self.ends.is_set():
            patience = max(0, on_their_way[0][0] - time.monotonic()) if on_their_way else 0.1
            for device in select.select(list(self.devices.values()), [], [], patience)[0]:
                packet = os.read(device, 1 << 16)
                source, target = socket.inet_ntoa(packet[12:16]), socket.inet_ntoa(packet[16:20])
                if packet[0] >> 4 == 4 and target in self.devices and {source, target} not in self.cuts:
                    on_their_way.append((time.monotonic() + self.delay, self.devices[target], packet))
            while on_their_way and on_their_way[0][0] <= time.monotonic():
                os.write(*on_their_way.popleft()[1:])

    def delay_for(self, millis: float) -> float:
        """The delay that results in this round trip. It is less than half, because the carrier needs time, too."""
        self.delay = millis / 2000
        return max(0, self.delay - (min(self.probe()) - millis) / 2000)

    def probe(self) -> list[float]:
        """The milliseconds of some round trips."""
        times = []
        for _ in range(15):
            with socket.socket() as probe:
                began = time.monotonic()
                probe.connect_ex((list(self.devices)[1], CLOSED_PORT))
                times.append(1000 * (time.monotonic() - began))
        return times
