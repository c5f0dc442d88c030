#!/usr/bin/env python3
"""Usage: kcat-cpu.py OPTIMIZED_BINARY [RECORDS]. Compares the CPU time of -J and -f with kcat's; the target is a third or less."""

import hashlib
import os
import statistics
import subprocess
import sys

binary, count = sys.argv[1], int(sys.argv[2]) if sys.argv[2:] else 1_000_000


def run(command):
    child = subprocess.Popen(command, stdout=subprocess.PIPE)
    digest = hashlib.file_digest(child.stdout, "sha1").digest()
    _, status, usage = os.wait4(child.pid, 0)
    assert status == 0, command
    return usage.ru_utime + usage.ru_stime, digest


broker = subprocess.Popen([binary, "broker", "--port", "0", "--topic", "t:1"], stdout=subprocess.PIPE, text=True)
try:
    topic = ["-b", broker.stdout.readline().split()[-1], "-t", "t"]
    records = b"".join(b'key-%d|{"id":"%010d","note":"%s"}\n' % (n, n, b"x" * 71) for n in range(count))
    subprocess.run(["kcat", "-P", "-K|", *topic], input=records, check=True)
    print(f"{count} records with 100-byte JSON values; median CPU time of 5 alternating runs with identical output")
    for options in (["-J"], ["-f", r"%t %p %o %T %k %s\n"], ["-f", r"%s\n"]):
        times, digests = zip(*(run([program, "-C", "-eq", *topic, *options]) for program in [binary, "kcat"] * 5))
        assert len(set(digests)) == 1, "the outputs differ"
        ours, kcat = statistics.median(times[::2]), statistics.median(times[1::2])
        print(f"{' '.join(options):24} ours {ours:.3f} s, kcat {kcat:.3f} s, ratio {ours / kcat:.2f}")
finally:
    broker.terminate()
