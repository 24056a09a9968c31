"""Replicated memory for Python applications.

When a checkpoint returns, the contents of the region are in the standby's memory and survive a failover.

    app = hanode_memory.App()                        # uses the socket in HANODE_MEMORY
    calls = app.open("calls", 1 << 20)               # contains the latest checkpoint
    app.wait_active()                                # a hot standby blocks here until it is promoted
    for req in requests:
        calls.mem[0:8] = apply(req)
        calls.checkpoint()                           # returns when the standby has the change
        answer(req)

An image is the content of a region at a checkpoint. A checkpoint is replicated when every in-sync node has its image.

With checkpoint = "timed" in the spec, a library thread creates the checkpoints. Make every change inside an update block:

    with calls.update() as mem:
        mem[0:8] = apply(req)

An image contains either all writes of such a block or none. If the program never uses update, no timed checkpoints are
created, and the daemon raises the alarm checkpoint-late.

The module requires Linux and uses only the standard library. It is thread-safe; calls are serialized. Write to a region only
while the process is active and, in a multithreaded program, only inside update. Do not call the module from a signal handler,
which may interrupt a change; set a flag instead. Writes by a child of os.fork are not checkpointed.

See docs/reference/memory-libraries.md for the full reference.
"""

import array
import contextlib
import ctypes
import fcntl
import functools
import logging
import mmap
import os
import select
import socket
import struct
import sys
import threading
import time
import weakref

BLOCK = 4096
IDLE, STANDBY, ACTIVE, FENCED = 0, 1, 2, 4
OK, INVALID, FOREIGN, NOT_ACTIVE, BUSY, TOO_BIG, LAYOUT, UNKNOWN, LOG_FULL, BROKEN, AWAY, TIMEOUT = range(12)
DISCARD, ANY_LAYOUT = 1, 2
AUTO, KERNEL, DECLARED, COMPARE = range(4)

_HELLO, _OPEN, _CHECKPOINT, _APPEND, _GROW, _TAKE, _REPLAY, _RECORD, _CLOSE, _READY, _HEARTBEAT, _FAIL = range(1, 13)
_ROLE, _IMAGE, _SAVE, _ANSWER = 20, 21, 22, 0x8000
_QUESTIONS, _NOTICES = 1, 2  # what a connection is for
_TIMED, _ASYNC = 2, 3
_LEAST_STAGE = 1 << 20  # so much staging memory is used before anybody waits, where one image needs less
_MOST_BEGUN = 64  # so many checkpoints may be under way that nobody waits for: the server would refuse more in the end
_STATE_MARK = b"hanode\0\1"  # a state that save has written begins with it and its length, in every language
_HEADER = struct.Struct("<IHHQIIQ")
_INFO = struct.Struct("<10QII")
_PART = struct.Struct("<IIQ")


class Error(Exception):
    """A failed call. status is one of the status constants, such as NOT_ACTIVE. The message names the region and says what to do."""

    def __init__(self, status, text):
        super().__init__(text)
        self.status = status


def _room(blocks):
    return (blocks * 8 + BLOCK - 1) // BLOCK * BLOCK


def _blocks(size):
    return (size + BLOCK - 1) // BLOCK


def _readable(timeout, *socks):
    """The descriptors of which something can be read within so many seconds. select.select would refuse those from 1024 on."""
    p = select.poll()
    for s in socks:
        p.register(s, select.POLLIN)
    return [fd for fd, _ in p.poll(None if timeout is None else timeout * 1000)]


class _Gate:
    """One thread at a time is in the library, or changes a region. It may enter again; a timer comes before others, and gives up when it is to end."""

    def __init__(self):
        self._cond, self._holder, self.depth, self._turns, self._pid = threading.Condition(), None, 0, 0, os.getpid()

    def enter(self, timer=None):
        if os.getpid() != self._pid:
            raise Error(INVALID, "this process was forked after connecting to the memory server, so its writes are not checkpointed: write from the parent, or connect again in the child")
        with self._cond:
            if self._holder == threading.get_ident():
                caller = sys._getframe(2)
                while caller:
                    if caller.f_code.co_name == "within" and caller.f_globals is globals():
                        raise RuntimeError("called from a signal handler during another call: set a flag in the handler and make the call later")
                    caller = caller.f_back
            else:
                self._turns += timer is not None
                while (self._holder is not None or self._turns and timer is None) and not (timer and timer.over):
                    self._cond.wait()
                self._turns -= timer is not None
                if timer and timer.over:
                    self._cond.notify_all()
                    return False
                self._holder = threading.get_ident()
            self.depth += 1
            return True

    def leave(self):
        with self._cond:
            self.depth -= 1
            if self.depth == 0:
                self._holder = None
                self._cond.notify_all()

    def end(self, timer):
        with self._cond:
            timer.over = True
            self._cond.notify_all()


def _alone(f):
    """A method of App or Region that is within the gate."""

    @functools.wraps(f)
    def within(self, *args, **named):
        self._gate.enter()
        try:
            return f(self, *args, **named)
        finally:
            self._gate.leave()

    return within


class App:
    """A connection to the memory server of a service."""

    def __init__(self, path=None):
        self.path = path or os.environ.get("HANODE_MEMORY", "")
        if not self.path:
            raise Error(BROKEN, "HANODE_MEMORY is not set: run this program as a process of a service with a memory block, or specify the socket path")
        self._id, self._page, self._pending, self.regions, self._tickets, self.role, self._was = 0, None, 0, {}, {}, IDLE, IDLE
        self._heard = self._last = 0  # the newest question that was answered, and the newest checkpoint: who answers has read what earlier ones left in staging memory
        self._gate, self._sock, self._ear = _Gate(), None, None
        self._connect()

    def _connect(self):
        self._hang_up()
        self._pending = 0
        self._hello(_NOTICES)
        self._ear, self._sock = self._sock, None
        self._hello(_QUESTIONS)

    def _hang_up(self):
        for s in (self._sock, self._ear):
            if s is not None:
                s.close()

    def _hello(self, what):
        """Makes a connection, which is self._sock then."""
        self._sock = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        try:
            self._sock.connect(self.path)
        except OSError as e:
            self._sock.close()
            raise Error(AWAY, f"cannot connect to the memory server at {self.path}: {e}") from e
        (_, _, role, _, _, _, self.epoch), body, fds = self._ask(_HELLO, flags=what, value=1, body=b"python")
        self.role, self.service = role, body.decode()
        if fds and self._page is None:
            self._page = mmap.mmap(fds[0], 4096, mmap.MAP_SHARED, mmap.PROT_READ)
            if self._page[:8] != b"HANODEP1":
                raise Error(BROKEN, "unsupported deadline page layout: use the library that matches the server")
        for fd in fds:
            os.close(fd)

    @_alone
    def redial(self):
        """Reconnect after an AWAY error and reopen all regions."""
        for ident, t in list(self._tickets.items()):
            t[0] = t[0] or (AWAY, 0, "the memory server is unavailable")
            if t[2]:
                self._forget(ident)
        was = ACTIVE if self.role == ACTIVE else self._was
        try:
            self._connect()
        finally:
            role, self.role, self._was = self.role, IDLE, was
        if was == ACTIVE and role == STANDBY:  # what it holds may be older than this memory
            self._hang_up()
            raise Error(AWAY, "the restarted memory server has not been promoted yet: call redial again")
        for r in list(self.regions.values()):
            r._open(bring=True)
        if role == ACTIVE and was != ACTIVE:  # its memory is of an image, and perhaps not of the newest
            self._pending |= 1
            role = STANDBY
        self.role, self._was = role, IDLE
        self._settle()

    def _away(self, why):
        if self.role == ACTIVE:
            self._was = ACTIVE
        self.role = IDLE
        return Error(AWAY, f"service {getattr(self, 'service', '?')}: the memory server is unavailable ({why}); the regions remain valid, so reconnect with redial")

    def _send(self, kind, flags=0, region=0, value=0, body=b"", fd=None):
        self._id += 1
        b = _HEADER.pack(_HEADER.size + len(body), kind, flags, self._id, region, 0, value) + body
        try:
            if fd is None:
                self._sock.send(b)
            else:
                self._sock.sendmsg([b], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [fd]))])
        except OSError as e:
            raise self._away(e) from e
        return self._id

    def _recv(self, sock=None, flags=0):
        """One message; None if none is there and flags say not to wait."""
        try:
            b, said, _, _ = (sock or self._sock).recvmsg(65536, socket.CMSG_LEN(16), flags | socket.MSG_CMSG_CLOEXEC)  # recv_fds ignores its flags
        except BlockingIOError:
            return None
        except OSError as e:
            raise self._away(e) from e
        if len(b) < _HEADER.size:
            raise self._away("it closed the connection")
        h = _HEADER.unpack_from(b)
        if h[0] != len(b):
            raise self._away("received a message with an invalid length")
        fds = array.array("i")
        for level, kind, data in said:
            if (level, kind) == (socket.SOL_SOCKET, socket.SCM_RIGHTS):
                fds.frombytes(data[:len(data) // fds.itemsize * fds.itemsize])
        return h, b[_HEADER.size:], list(fds)

    def _got(self, msg):
        (_, kind, flags, ident, _, status, value), body, fds = msg
        self._heard = max(self._heard, ident)
        for fd in fds:
            os.close(fd)
        if kind == _ROLE:
            self.epoch = value
            if flags == ACTIVE and self.role != ACTIVE:
                self._pending |= 1  # not active before every region has the newest image
            else:
                self._pending &= ~1
                self.role = flags
        elif kind == _IMAGE:
            self._pending |= 2
        elif kind == _CHECKPOINT | _ANSWER and ident in self._tickets:
            t = self._tickets[ident]
            t[0] = (status, value, body.decode(errors="replace"))
            if status:
                for r, ids, _ in t[1]:
                    r._owed.update(ids)
            if t[2]:
                self._forget(ident)
        elif ident == 0 and status:
            raise self._away(body.decode(errors="replace"))

    def _forget(self, ident):
        """Finish a checkpoint that has no waiter, and record its result in its regions."""
        (status, _, text), done, _ = self._tickets.pop(ident)
        for r, _, _ in done:
            if status:
                r._late = Error(status, text)

    def _answers(self):
        """Process the responses to checkpoints that have no waiter."""
        while (msg := self._recv(flags=socket.MSG_DONTWAIT)) is not None:
            self._got(msg)

    def _flying(self, region):
        return any(loose and any(r is region for r, _, _ in done) for _, done, loose in self._tickets.values())

    def _ask(self, kind, **question):
        ident = self._send(kind, **question)
        while True:
            msg = self._recv()
            if msg[0][3] == ident and msg[0][1] != _RECORD | _ANSWER:
                self._heard = ident
                if msg[0][5]:
                    raise Error(msg[0][5], msg[1].decode(errors="replace"))
                return msg
            self._got(msg)

    def _settle(self):
        while self._pending:
            what, self._pending = self._pending, 0
            if self.role != ACTIVE:
                try:
                    for r in list(self.regions.values()):
                        r._take(0)
                except BaseException:
                    self._pending |= what
                    raise
            if what & 1:
                self.role = ACTIVE

    def fileno(self):
        """Return a file descriptor that becomes readable when poll should be called."""
        return self._ear.fileno()

    @_alone
    def poll(self, timeout=0):
        """Process role changes and, on a standby, new images.

        Return False if nothing arrived within timeout seconds. A timeout of None waits indefinitely.
        """
        return self._hear(timeout)

    def _hear(self, timeout):
        had = self._pending
        self._settle()
        msg = self._recv(self._ear, socket.MSG_DONTWAIT)
        if msg is None and not had and timeout != 0:
            alone = self._gate.depth == 1
            if alone:  # others may enter meanwhile
                self._gate.leave()
            try:
                _readable(timeout, self._ear)
            finally:
                if alone:
                    self._gate.enter()
            msg = self._recv(self._ear, socket.MSG_DONTWAIT)
        if msg is None:
            return bool(had)
        while msg is not None:
            self._got(msg)
            msg = self._recv(self._ear, socket.MSG_DONTWAIT)
        self._settle()
        return True

    @_alone
    def wait_active(self, timeout=None):
        """Block until this process is active and every region contains the latest image. Return the epoch."""
        end = None if timeout is None else time.monotonic() + timeout
        while True:
            self._settle()
            if self.role == ACTIVE:
                return self.epoch
            if self.role == FENCED:
                raise Error(NOT_ACTIVE, f"service {self.service}: fenced in epoch {self.epoch}")
            if end is not None and time.monotonic() > end:
                raise Error(TIMEOUT, "timed out waiting to become active")
            self._hear(1 if end is None else max(0, min(1, end - time.monotonic())))

    def may_act(self):
        """Return whether this process is active and its lease is valid. Call it before any action that must not happen twice."""
        if self.role != ACTIVE:
            return False
        if self._page is None:
            return True
        barrier = threading.Lock()  # an unlock followed by a lock keeps the three reads in order on arm64
        for _ in range(100):
            with barrier:
                n = self._page[16:24]
            at = 64 + 64 * (n[0] & 1)
            with barrier:
                (deadline,), (state,) = struct.unpack_from("<q", self._page, at + 8), struct.unpack_from("<I", self._page, at + 32)
            with barrier:
                again = self._page[16:24]
            if again == n:
                return state == ACTIVE and time.clock_gettime_ns(time.CLOCK_BOOTTIME) < deadline
        return False

    @_alone
    def ready(self, epoch):
        """Notify the daemon that this process has assumed its role in the given epoch."""
        self._ask(_READY, value=epoch)
        self._hear(0)

    @_alone
    def heartbeat(self):
        """Report to the daemon that this process is healthy."""
        self._ask(_HEARTBEAT)
        self._hear(0)

    @_alone
    def fail(self, why):
        """Report to the daemon that this process cannot continue, and give the reason."""
        self._ask(_FAIL, body=why.encode()[:1024])
        self._hear(0)

    @_alone
    def open(self, name, size, layout=0, flags=0, tracking=AUTO):
        """Open a region of the service. It contains the latest image, or zeros if there is none."""
        r = Region(self, name, size, layout, flags, tracking)
        self.regions[r._no] = r
        self._settle()
        return r

    @_alone
    def start(self, *regions):
        """Begin one atomic checkpoint of the regions without blocking. Return a ticket to pass to wait."""
        self._settle()
        return self._begin(regions, False)

    def _begin(self, regions, loose):
        """If loose is true, the checkpoint has no waiter."""
        done, parts, read = [], b"", self._heard >= self._last
        for r in regions:
            if r._begun:  # an error or a signal broke the last one off, and what it had found is lost
                r._owed.update(range(_blocks(r.size)))
            r._begun = True
            if read:
                r._used = 0
            ids, off = r._copy()
            done.append((r, ids, off))
            parts += _PART.pack(r._no, len(ids), off)
        self._last = self._id + 1
        ident = self._send(_CHECKPOINT, body=parts)
        self._tickets[ident] = [None, done, loose]
        for r in regions:
            r._begun = False
        return ident

    @_alone
    def wait(self, ticket):
        """Block until the checkpoint is replicated. Return its image number."""
        return self._wait(ticket)

    def _wait(self, ticket):
        if ticket not in self._tickets:
            raise Error(INVALID, "the checkpoint ticket is unknown or has already been waited for")
        try:
            while self._tickets[ticket][0] is None:
                self._got(self._recv())
        except BaseException:  # a signal's too: perhaps the answer was read and is lost
            for r, ids, _ in self._tickets.pop(ticket)[1]:
                r._owed.update(ids)
            raise
        status, value, text = self._tickets.pop(ticket)[0]
        if status:
            raise Error(status, text)
        return value

    @_alone
    def checkpoint(self, *regions):
        """Create one atomic checkpoint of the regions, block until it is replicated, and return its image number.

        If all of the regions are async, return immediately, or raise the error of an earlier checkpoint that failed.
        """
        self._settle()
        if not regions or any(r._mode != _ASYNC for r in regions):
            return self._wait(self._begin(regions, False))
        self._answers()
        while sum(loose for _, _, loose in self._tickets.values()) >= _MOST_BEGUN:
            self._got(self._recv())
        self._begin(regions, True)
        for r in regions:
            r._say_late()

    def close(self):
        """Close the connection. The regions must not be accessed afterwards."""
        for r in list(self.regions.values()):
            r._unmap()
        self._hang_up()
        self.regions = {}


class Region:
    """A named area of replicated memory. mem maps the maximum size of the region, of which the first size bytes are in use."""

    def __init__(self, app, name, size, layout, flags, tracking):
        self.app, self.name, self.size, self._layout, self._flags = app, name, size, layout, flags
        self.mem = self._stage = self._kernel = None
        self._owed, self._marked, self._last, self._used = set(), set(), None, 0
        self._gate, self._late, self._updated, self._timer, self._begun = app._gate, None, False, None, False
        self._open()
        self._tracking = tracking
        if tracking in (AUTO, KERNEL):
            try:
                self._kernel = _Kernel(self.mem)
                self._tracking = KERNEL
            except OSError as e:
                if tracking == KERNEL:
                    raise Error(BROKEN, f"region {name}: the kernel cannot track writes (requires Linux 6.7 and userfaultfd): {e}; use DECLARED or COMPARE tracking") from e
                logging.getLogger(__name__).warning("hanode: region %s: the kernel cannot track writes (requires Linux 6.7 and userfaultfd): %s; "
                                                    "falling back to comparison, which needs twice the memory", name, e)
                self._tracking = COMPARE
        self._clean()
        if self._mode == _TIMED:
            self._timer = _Timer(self)
            self._timer.start()

    def _open(self, bring=False):
        flags = (self._flags & ANY_LAYOUT | 4) if bring else self._flags
        body = struct.pack("<II", self._layout, flags) + self.name.encode()
        h, b, fds = self.app._ask(_OPEN, value=self.size, body=body, fd=self._live if bring else None)
        self._no = h[4]
        self._info(b)
        if self._stage is not None:
            self._stage.close()
        self._stage, self._used = mmap.mmap(fds[1], self.stage_size), 0
        os.close(fds[1])
        if bring:
            os.close(fds[0])
            self._owed.update(range(_blocks(self.size)))  # what the server holds may be older
        else:
            self._live = fds[0]
            size = _blocks(self.max) * BLOCK
            self.mem = _map(self._live, size)

    def _info(self, b):
        v = _INFO.unpack_from(b)
        self.image, self.size, self.max, self.stage_size, self.layout = v[2], v[4], v[5], v[6], v[10]
        self._every, self._mode = v[9] / 1e9, v[11]

    def _clean(self):
        self._marked.clear()
        n = _blocks(self.size) * BLOCK
        if self._kernel:
            self._kernel.protect(0, n)
        elif self._tracking == COMPARE:
            self._last = bytearray(self.mem[:n])

    def mark(self, off, n):
        """Declare that n bytes at offset off have been or will be written before the next checkpoint (DECLARED tracking only)."""
        self._marked.update(range(off // BLOCK, (off + n - 1) // BLOCK + 1))

    def _changed(self):
        n = _blocks(self.size)
        if self._kernel:
            return self._kernel.scan(n)
        if self._tracking == DECLARED:
            ids, self._marked = self._marked, set()
            return ids
        ids = []
        for b in range(n):
            now = self.mem[b * BLOCK:(b + 1) * BLOCK]
            if now != self._last[b * BLOCK:(b + 1) * BLOCK]:
                self._last[b * BLOCK:(b + 1) * BLOCK] = now
                ids.append(b)
        return ids

    def _copy(self):
        owed, self._owed = self._owed, set()
        n = _blocks(self.size)
        ids = sorted(b for b in owed.union(self._changed()) if b < n)
        if not ids:
            return ids, 0
        need = _room(len(ids)) + len(ids) * BLOCK
        if self._used + need > min(max(_room(n) + n * BLOCK, _LEAST_STAGE), self.stage_size):
            self.app._ask(_GROW, region=self._no, value=self.size)  # any question does: who answers has read all that lies there
            self._used = 0
        off = self._used
        self._used += need
        self._stage[off:off + 8 * len(ids)] = b"".join(struct.pack("<II", b, 0) for b in ids)
        at = off + _room(len(ids))
        for b in ids:
            self._stage[at:at + BLOCK] = self.mem[b * BLOCK:(b + 1) * BLOCK]
            at += BLOCK
        return ids, off

    @contextlib.contextmanager
    def update(self):
        """Context manager that yields the region's memory. Other threads cannot update or checkpoint until the block exits."""
        self._gate.enter()
        try:
            self._updated = True
            yield self.mem
        finally:
            self._gate.leave()

    def checkpoint(self):
        """Replicate the current contents, block until every in-sync node has them, and return the image number.

        With checkpoint = "async" in the spec, return immediately; see wait.
        """
        return self.app.checkpoint(self)

    @_alone
    def wait(self):
        """Block until all asynchronous checkpoints are replicated.

        If one failed, raise its error. Its changes are included in the next checkpoint.
        """
        while self.app._flying(self):
            self.app._got(self.app._recv())
        self._say_late()

    def _say_late(self):
        late, self._late = self._late, None
        if late:
            raise late

    def _timed(self, last):
        """Create a timed checkpoint unless the previous one is pending. A region that never used update gets none, because it could be torn."""
        app = self.app
        if app.role == ACTIVE and self._updated:
            app._answers()
            if last or not app._flying(self):
                app._begin((self,), True)

    def start(self):
        """See App.start."""
        return self.app.start(self)

    def _take(self, every):
        _, b, _ = self.app._ask(_TAKE, flags=every, region=self._no)
        self._info(b)
        self._owed.clear()
        self._clean()

    @_alone
    def restore(self):
        """Discard all changes made since the latest image."""
        self._take(1)

    @_alone
    def grow(self, size):
        """Enlarge the region in place, up to the size in the spec."""
        before = _blocks(self.size) * BLOCK
        _, b, _ = self.app._ask(_GROW, region=self._no, value=size)
        self._info(b)
        after = _blocks(self.size) * BLOCK
        if self._kernel and after > before:
            self._kernel.protect(before, after)
        elif self._tracking == COMPARE:
            self._last.extend(bytes(after - before))

    def save(self, state):
        """Write a complete serialized state (bytes) to the region and create a checkpoint.

        The region grows as needed, up to the size in the spec. The next active process finds either this state or the previous
        one, never a mixture. If the state does not fit, raise Error and leave the region unchanged. Do not store anything else
        in a region that is used with save.
        """
        if self.app.role in (STANDBY, FENCED):
            raise Error(NOT_ACTIVE, f"region {self.name}: only the active process can save, but this process is {'standby' if self.app.role == STANDBY else 'fenced'}")
        state = memoryview(state).cast("B")
        head = _STATE_MARK + struct.pack("<Q", len(state))
        need = len(head) + len(state)
        if need > self.max:
            raise Error(TOO_BIG, f"region {self.name}: a state of {len(state)} bytes needs {need} bytes, but the spec allows {self.max}. The region was not changed. Increase its size in the spec and apply the spec")
        if need > self.size:
            self.grow(min(_blocks(need) * BLOCK, self.max))
        with self.update() as mem:
            self.mark(0, need)
            mem[:len(head)] = head
            mem[len(head):need] = state
        self.checkpoint()

    @_alone
    def load(self):
        """Return the most recently saved state as bytes, or None if there is none."""
        head = bytes(self.mem[:16])
        if self.size < 16 or not any(head):
            return None
        n = struct.unpack_from("<Q", head, 8)[0]
        if head[:8] != _STATE_MARK or n > self.size - 16:
            raise Error(INVALID, f"region {self.name} contains data that was not written by save: read it through mem, or clear it with DISCARD")
        return bytes(self.mem[16:16 + n])

    @_alone
    def append(self, record):
        """Add a record to the region's message log and block until it is replicated."""
        if len(record) > 32768:
            raise Error(TOO_BIG, f"region {self.name}: the record is too large ({len(record)} bytes, limit 32768)")
        self.app._ask(_APPEND, region=self._no, body=bytes(record))
        self.app._settle()

    @_alone
    def replay(self):
        """Return the records appended since the latest image. Call it after the process has become active."""
        ident = self.app._send(_REPLAY, region=self._no)
        out = []
        while True:
            msg = self.app._recv()
            if msg[0][3] != ident:
                self.app._got(msg)
            elif msg[0][1] == _RECORD | _ANSWER:
                out.append(msg[1])
            elif msg[0][5]:
                raise Error(msg[0][5], msg[1].decode(errors="replace"))
            else:
                return out

    @_alone
    def release(self):
        """Release the region. Its memory must not be accessed afterwards."""
        self.app._ask(_CLOSE, region=self._no)
        self._unmap()

    def _unmap(self):
        if self._timer:
            self._timer.end()
        self.app.regions.pop(self._no, None)
        if self._kernel:
            self._kernel.close()
        self._stage.close()
        os.close(self._live)
        self.mem = None


class _Timer(threading.Thread):
    """Creates the checkpoints of a timed region. It uses a separate connection to be notified of a switchover."""

    def __init__(self, region):
        super().__init__(name="region " + region.name, daemon=True)
        self._region, self._every, self.over = region, max(region._every, 0.001), False
        self._bell, self._ring = socket.socketpair()

    def end(self):
        """May be called within the gate."""
        if self.is_alive():  # it is not, in a child of os.fork
            self._region._gate.end(self)
            self._ring.close()
            self.join()
        self._bell.close()

    def _listen(self):
        ear = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        try:
            ear.connect(self._region.app.path)
            ear.send(_HEADER.pack(_HEADER.size, _HELLO, _NOTICES, 1, 0, 0, 1))
            return ear
        except OSError:
            ear.close()
            return None

    def _saving(self, ear):
        """Whether the service is about to move; None: the connection has ended."""
        try:
            b = ear.recv(65536, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return False
        except OSError:
            return None
        return _HEADER.unpack_from(b)[1] == _SAVE if len(b) >= _HEADER.size else None

    def run(self):
        ear, due = None, time.monotonic() + self._every
        while not self.over:
            ear = ear or self._listen()
            left, last = due - time.monotonic(), False
            heard = _readable(left, *[s for s in (self._bell, ear) if s]) if left > 0 else []
            if ear and ear.fileno() in heard:
                last = self._saving(ear)
                if last is None:
                    ear.close()
                    ear = None
                    _readable(0.01, self._bell)  # not again at once
            if not last and time.monotonic() < due:
                continue
            if not self._region._gate.enter(self):
                break
            try:
                self._region._timed(bool(last))
            except (Error, OSError):
                pass  # the next one has what this one lacked; the application hears of a server that is away, and the daemon of checkpoints that are missing
            finally:
                self._region._gate.leave()
            due = time.monotonic() + self._every  # however long it took, the application has its turn
        if ear:
            ear.close()


_libc = ctypes.CDLL(None, use_errno=True)
_libc.mmap.restype = ctypes.c_void_p
_libc.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_long]


def _map(fd, size):
    """Memory as a writable memoryview: mmap.mmap refuses to map more than the file has, and a region grows into its mapping."""
    at = _libc.mmap(None, size, mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED, fd, 0)
    if at is None or at == ctypes.c_void_p(-1).value:
        raise Error(BROKEN, f"cannot map {size} bytes: {os.strerror(ctypes.get_errno())}")
    mem = (ctypes.c_ubyte * size).from_address(at)
    weakref.finalize(mem, _libc.munmap, ctypes.c_void_p(at), ctypes.c_size_t(size)).atexit = False  # when nobody looks at it any more
    return memoryview(mem).cast("B")


class _Kernel:
    """Tracking by the kernel; values from include/uapi/linux/userfaultfd.h and fs.h."""

    def __init__(self, mem):
        self._base, size = ctypes.addressof(mem.obj), len(mem)
        if os.uname().machine != "x86_64" or mmap.PAGESIZE != BLOCK:
            raise OSError("not supported on this machine")
        self._uffd = _libc.syscall(323 if os.uname().machine == "x86_64" else 282, os.O_CLOEXEC | os.O_NONBLOCK | 1)  # userfaultfd; 282 on arm64
        if self._uffd < 0:
            raise OSError(ctypes.get_errno(), "userfaultfd")
        self._pagemap = -1
        try:
            self._ioctl(self._uffd, 0xC018AA3F, struct.pack("<3Q", 0xAA, 1 << 0 | 1 << 12 | 1 << 13 | 1 << 15, 0))
            self._ioctl(self._uffd, 0xC020AA00, struct.pack("<4Q", self._base, size, 2, 0))
            self._pagemap = os.open("/proc/self/pagemap", os.O_RDONLY | os.O_CLOEXEC)
            self._vec = (ctypes.c_uint64 * (3 * 512))()
            self.scan(1)
        except OSError:
            self.close()
            raise

    def _ioctl(self, fd, request, arg):
        b = bytearray(arg)
        n = fcntl.ioctl(fd, request, b, True)
        return n, b

    def protect(self, start, end):
        self._ioctl(self._uffd, 0xC018AA06, struct.pack("<3Q", self._base + start, end - start, 1))

    def scan(self, blocks):
        ids, at, end = [], self._base, self._base + blocks * BLOCK
        while at < end:
            n, b = self._ioctl(self._pagemap, 0xC0606610, struct.pack("<12Q", 96, 3, at, end, 0, ctypes.addressof(self._vec), 512, 0, 0, 2, 0, 2))
            for i in range(n):
                ids.extend(range((self._vec[3 * i] - self._base) // BLOCK, (self._vec[3 * i + 1] - self._base) // BLOCK))
            walked = struct.unpack_from("<Q", b, 32)[0]
            if walked <= at:
                raise OSError("PAGEMAP_SCAN made no progress")
            at = walked
        return ids

    def close(self):
        os.close(self._uffd)
        if self._pagemap >= 0:
            os.close(self._pagemap)
