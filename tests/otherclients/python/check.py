"""Checks the answers of Python's tikv-client from tikvx serve. Package clients describes the arguments and the output.

The client has no TTL and no compare-and-swap.
"""

import json
import os
import sys
import threading
import types
import urllib.request
import uuid

import fdb
from tikv_client import RawClient, TransactionClient

# fdb.tuple is plain Python, but imports fdb.impl, which loads FoundationDB's C library.
fdb.impl = sys.modules["fdb.impl"] = types.ModuleType("fdb.impl")
import fdb.tuple  # noqa: E402

kind, pd, control = sys.argv[1:]
faulty = False  # set in the second pass, in which inject has an effect
checks = 0
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def check(what, got, want):
    global checks
    checks += 1
    if got != want:
        print(f"wrong: {what} (faults: {faulty}): got {got!r}, want {want!r}")


def post(path, **params):
    with opener.open(f"{control}/api/{path}", json.dumps(params).encode()) as response:
        return json.load(response)


def inject(line):
    if faulty:
        post("script", line=line)


def error_of(call):
    """Returns the text of the error that call raises, or an empty text."""
    try:
        call()
    except Exception as error:  # the client has no error types
        return str(error)
    return ""


def pairs(text):
    """Parses "a=1 b=2"."""
    return [tuple(pair.encode().split(b"=")) for pair in text.split()]


def raw(c):
    check("an empty cluster", c.scan(None, None, 10), [])
    if faulty:
        inject("busy verb=RawPut")
        check("a busy store", "ServerIsBusy" in error_of(lambda: c.put(b"a", b"0")), True)  # the client does not retry
    c.put(b"a", b"1")
    check("get", c.get(b"a"), b"1")
    check("get of a missing key", c.get(b"none"), None)
    check("another column family", c.get(b"a", cf="write"), None)

    post("split", key="c")
    post("split", key="e")
    inject("transfer verb=RawBatchPut")
    c.batch_put(dict(pairs("b=2 c=3 d=4 e=5 f=6")))
    # This call also updates the client's leaders. Its scans skip a region that responds with NotLeader.
    check("batch get", sorted(c.batch_get([b"f", b"none", b"a", b"c"])), pairs("a=1 c=3 f=6"))
    check("scan", c.scan(b"b", b"f", 10), pairs("b=2 c=3 d=4 e=5"))
    check("scan with a limit", c.scan(b"a", None, 3), pairs("a=1 b=2 c=3"))
    check("scan of keys", c.scan_keys(b"c", b"e", 10, include_start=False, include_end=True), [b"d", b"e"])

    if faulty:
        inject("lose-reply verb=RawDelete")
        error_of(lambda: c.delete(b"a"))  # the client may retry or give up; the key is deleted either way
    else:
        c.delete(b"a")
    c.batch_delete([b"b", b"none"])
    c.delete_range(b"d", b"f")
    check("the keys after deletions", c.scan(None, None, 10), pairs("c=3 f=6"))
    large = b"\x00\xff" * (1 << 19)
    c.put(b"large", large)
    check("a value of 1 MiB", c.get(b"large") == large, True)


def txn(c):
    def write(text, pessimistic=False):
        t = c.begin(pessimistic)
        for key, value in pairs(text):
            t.put(key, value) if value else t.delete(key)
        return t

    def snapshot():
        return c.snapshot(c.current_timestamp(), False)

    check("an empty cluster", snapshot().scan(b"a", b"z", 10), [])
    post("split", key="c")
    post("split", key="e")
    inject("transfer verb=Prewrite")
    inject("transfer verb=Commit primary")
    write("a=1 b=2 c=3 d=4 e=5").commit()
    old = snapshot()
    write("a=9 d=").commit()
    check("batch get", sorted(snapshot().batch_get([b"a", b"d", b"e"])), pairs("a=9 e=5"))
    check("scan", snapshot().scan(b"a", b"z", 10), pairs("a=9 b=2 c=3 e=5"))
    check("scan of an old snapshot", old.scan(b"b", b"z", 3), pairs("b=2 c=3 d=4"))
    check("scan of keys", old.scan_keys(b"d", b"z", 10), [b"d", b"e"])
    check("get of a deleted key", (old.key_exists(b"d"), snapshot().get(b"d")), (True, None))

    t = write("b=7 c=")
    check("scan with the transaction's writes", t.scan(b"a", b"z", 10), pairs("a=9 b=7 e=5"))
    t.rollback()
    late = write("g=late")
    write("g=first").commit()
    check("write conflict", "WriteConflict" in error_of(late.commit), True)
    late.rollback()
    t = c.begin()
    t.insert(b"g", b"again")
    check("insert of a key that exists", "AlreadyExist" in error_of(t.commit), True)
    t.rollback()

    holder, other = c.begin(True), c.begin(True)
    check("the value of a lock", holder.get_for_update(b"g"), b"first")
    check("the values of locks", sorted(holder.batch_get_for_update([b"a", b"e"])), pairs("a=9 e=5"))
    check("lock of a locked key fails", error_of(lambda: other.lock_keys([b"g"])) != "", True)
    other.rollback()
    inject("transfer verb=Get")
    check("read of a locked key", snapshot().get(b"g"), b"first")
    holder.put(b"g", b"locked")
    holder.commit()
    check("pessimistic commit", snapshot().get(b"g"), b"locked")

    if faulty:
        # The client has no timeout for timestamps. It recovers only because PD ends the stream.
        before = c.current_timestamp()
        post("pd/freeze")
        resume = threading.Timer(1, post, ["pd/resume"])
        resume.start()
        check("timestamp after a lost response of PD", c.current_timestamp() > before, True)
        resume.join()


def tuples(c):
    """Reads the key that Go has written with package app/tuple."""
    keys = fdb.tuple.range(("order", "adé\0"))
    found = c.snapshot(c.current_timestamp(), False).scan(keys.start, keys.stop, 10)
    want = ("order", "adé\0", -300, 2**64 - 1, -1.5, True, b"\0\xff", uuid.UUID(int=7))
    check("a tuple key", [(fdb.tuple.unpack(key), value) for key, value in found], [(want, b"from Go")])


run, client = (raw, RawClient.connect([pd])) if kind == "raw" else (txn, TransactionClient.connect([pd]))
if kind == "txn":
    tuples(client)
run(client)
post("reset")
faulty = True
run(client)
print(f"checks={checks}", flush=True)
os._exit(0)  # a thread of the client that still runs while the interpreter shuts down aborts the process
