# SPDX-License-Identifier: Apache-2.0
"""State that CRIU does not save: either a restored process has it again, or the checkpoint is refused
and says why. Nothing is lost without a word (docs/reference/state.md)."""
import os
import pathlib
import re
import socket
import subprocess
from unittest import mock

import pytest
from scripts import Case, table

from harness import Failure, Skip, equal, read, wait_until
from harness.namespaces import MOUNT, unshare
from harness.plugin import needs_root
from harness.snapshotctl import expect_gone

WORKLOAD = pathlib.Path(__file__).resolve().parent / "state-workload.py"


class StateCase(Case):
    """Beside the workload's own directory there is one where the machine has mounted something."""

    def __init__(self, kind):
        super().__init__(WORKLOAD, kind)
        self.machine = self.directory + "/machine"
        os.mkdir(self.machine)
        self.mount(self.machine)

    @staticmethod
    def mount(point):
        subprocess.run(["mount", "-t", "tmpfs", "machine", point], check=True)

    def end(self):
        for point in (self.machine, self.files):
            subprocess.run(["umount", "--lazy", point], capture_output=True, check=False)
        super().end()


def refused(case, code):
    """And the source goes on."""
    source = case.start()
    equal(case.product.refusal("w"), code, "code")
    source.expect(1)


def refused_beside_listener(case, code):
    """Which is outside the workload, and accepts nobody."""
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(case.files + "/socket")
        listener.listen()
        refused(case, code)


def kept(case):
    """By the source, a copy, and a copy of that."""
    source = case.start()
    case.product.checkpoint("w", "--leave-running")
    source.expect(1)
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    for number in (2, 3):
        copy = case.product.restore(snapshot["id"], "--name", "w")
        copy.expect(number)
        snapshot = case.product.checkpoint("w")
        expect_gone(copy)


def kept_after_failure(case):
    """By a source that was to end."""
    source = case.start()
    with mock.patch.dict(os.environ, STASIS_FAULT="capture-publish"):
        equal(case.product.start("checkpoint", "w").returncode, 1, "status")
    source.expect(1)


def restored_again(case):
    case.start()
    snapshot = case.product.checkpoint("w")
    for _ in range(3):
        copy = case.product.restore(snapshot["id"], "--name", "w")
        copy.expect(1)
        case.product.stop(copy)


def reported(case, code):
    """The checkpoint works, and says what is missing."""
    source = case.start()
    done = case.product.start("checkpoint", "w")
    equal(done.returncode, 0, "status")
    equal(f"[{code}]" in done.stderr, True, "reported")
    expect_gone(source)


def lost(case):
    """What docs/reference/state.md lists as invisible or new. The copy runs, and only this is different."""
    case.start()
    copy = case.product.restore(case.product.checkpoint("w")["id"], "--name", "w")
    with pytest.raises(Failure, match="wrong: AssertionError"):
        copy.expect(1)


def policy_on_two_nodes(case, level):
    """The policy matters only on a machine with several nodes, so snapshotctl is shown one."""
    online, two = "/sys/devices/system/node/online", pathlib.Path(case.directory, "online")
    if not os.path.exists(online):
        raise Skip("this kernel has no NUMA")
    case.start()
    two.write_text("0-1\n")
    subprocess.run(["mount", "--bind", two, online], check=True)
    try:
        equal(case.findings().get("numa-policy-lost"), level)
    finally:
        subprocess.run(["umount", online], check=True)


def skipped_on_request(case):
    case.start()
    equal(case.product.refusal("w"), "tcp-backlog")
    case.product.restore(case.product.checkpoint("w", "--skip-in-flight")["id"], "--name", "w").expect(1)


def noted(case, code):
    """Only preflight mentions it."""
    case.start()
    equal(case.findings().get(code), "note")


def control_groups(case):
    """A group of some processes or threads is reported, and so is a limit for all of them."""
    top, limit = pathlib.Path("/sys/fs/cgroup/memory"), "memory.limit_in_bytes"
    main = case.start().pid
    steps = [("tasks", (set(os.listdir(f"/proc/{main}/task")) - {str(main)}).pop(), "warn")]
    if not top.exists():  # version 2 does not divide a process among such groups
        top, limit, steps = top.parent, "memory.max", []
    group = top / os.path.basename(case.directory) / "inner"
    root = read(f"/proc/{main}/stat").rpartition(")")[2].split()[1]
    steps += [("cgroup.procs", main, "warn"), ("cgroup.procs", root, None),
              (f"../{limit}", 1 << 30, "warn"), ("../cgroup.procs", main, "warn"),
              ("../cgroup.procs", root, "warn")]
    group.mkdir(parents=True)
    try:
        for name, value, level in steps:
            (group / name).write_text(str(value))
            equal(case.findings().get("cgroup-lost"), level, f"after {value} in {name}")
    finally:
        case.product.call("stop", "w")
        for each in (group, group.parent):
            wait_until(lambda each=each: not read(each / "cgroup.procs"), "an empty control group")
            each.rmdir()


def machine_mounts(case):
    """What the machine mounts and unmounts meanwhile reaches the workload, and is nothing of its own."""
    private = case.directory + "/private"
    os.mkdir(private)
    case.mount(private)
    subprocess.run(["mount", "--make-private", private], check=True)
    source = case.start()
    case.mount(case.files)
    subprocess.run(["umount", case.machine], check=True)
    subprocess.run(["umount", private], check=True)
    os.rmdir(private)  # by which the workload's copy of the mount is gone as well
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    case.product.restore(snapshot["id"], "--name", "w").expect(1)


ROWS = [
    ("mount_tmpfs", refused, "own-mount"),
    ("mount_bind", refused, "own-mount"),
    ("mount_proc", refused, "own-mount"),
    ("mount_overlay", refused, "own-mount"),
    ("mount_read_only", refused, "own-mount"),
    ("unmount", refused, "own-mount"),
    ("nothing", machine_mounts),
    ("limit_memory", kept),
    ("limit_memory_not_children", kept),
    ("limit_processor", kept),
    ("clock_in_child", kept),
    ("dispatch", refused, "syscall-dispatch"),
    ("socket_options", kept),
    ("multicast", kept),
    ("multicast_source", refused, "socket-option"),
    ("write_lease", refused, "write-lease"),
    ("kernel_tls", refused, "socket-option"),
    ("message_queue", refused, "message-queue"),
    ("system_v", kept),
    ("unread_events", reported, "unread-lost"),
    ("unread_datagram", reported, "unread-lost"),
    ("fifo_quiet", kept),
    ("fifo_left", kept),
    ("process_requests", kept),
    ("lock_on_fault", kept),
    ("many_threads", kept),
    ("high_ids", kept),
    ("adopted_daemon", kept),
    ("process_keyring", refused, "process-keyring"),
    ("landlock_files", refused, "landlock"),
    ("landlock_network", refused, "landlock"),
    ("landlock_thread", refused, "landlock"),
    ("landlock_child", refused, "landlock"),
    ("thread_keyring", refused, "process-keyring"),
    ("corked_datagram", refused, "socket-option"),
    ("unreadable_key", refused, "memory-protected"),
    ("unreadable_code", refused, "memory-protected"),
    ("unreadable_seal", refused, "memory-protected"),
    ("attribute_of_link", kept),
    ("odd_shared_files", kept),
    ("sealed_memory", kept),
    ("protection_keys", kept),
    ("protection_keys_beside_code", kept),
    ("protection_keys_before_code", kept),
    ("huge_pages_on_request", kept),
    ("many_groups", refused, "too-many-groups"),
    ("open_shared_memory", kept),
    ("waiting_client", skipped_on_request),
    ("closed_peer", restored_again),
    ("finished_connection", kept),
    ("closed_sender", reported, "unread-lost"),
    ("file_of_ended_child", kept),
    ("foreign_address", kept),
    ("time_slice", kept),
    ("extended_attributes", kept),
    ("packet_headers", kept),
    ("all_numeric_options", kept),
    ("unread_error", reported, "unread-lost"),
    ("unread_empty", reported, "unread-lost"),
    ("unread_urgent", reported, "unread-lost"),
    ("directory_watch", reported, "dnotify-lost"),
    ("peer_user", reported, "unix-peer-user"),
    ("bound_memory", policy_on_two_nodes, "warn"),
    ("nothing", policy_on_two_nodes, None),
    ("second_thread", control_groups),
    ("sealed_vdso", kept),
    ("mapping_locked_on_fault", kept),
    ("segment_size", kept),
    ("attribute_of_memory_file", reported, "xattrs-lost"),
    ("attribute_of_deleted_file", reported, "xattrs-lost"),
    ("own_user_as_peer", noted, "unix-peer-user"),
    ("second_thread_keyring", lost),
    ("second_thread_setting", lost),
    ("second_thread_landlock", lost),
    ("privileged_landlock", lost),
    ("option_in_flight", lost),
    ("connection_in_flight", refused, "tcp-in-message"),
    ("unix_listener_first", kept),
    ("unix_client_first", refused, "unix-socket-order"),
    ("unix_client_accepted_soon", kept),
    ("unix_datagram_chain", refused, "unix-socket-order"),
    ("unix_client_of_another", refused_beside_listener, "unix-peer-outside"),
    ("fast_open_key", lost),
    ("security_label", lost),
    ("start_time", lost),
    ("session_keyring", lost),
    ("processor_time", lost),
    ("semaphore_undo", lost),
    ("unnamed_file", lost),
    ("peer_user", lost),
    ("terminal_data", kept),
    ("terminal_data", kept_after_failure),
    ("full_terminal", kept_after_failure),
    ("full_terminal", reported, "unread-lost"),
    ("full_terminal", lost),
    ("terminal_for_reading", kept),
    ("closed_terminal", reported, "unread-lost"),
    ("proc_file_by_thread_id", refused, "proc-file"),
    ("proc_file_of_thread", refused, "proc-file"),
    ("proc_file_of_descriptor", refused, "proc-file"),
    ("file_of_first_thread", kept),
    ("timer_of_ended_thread", kept),
    ("timer_of_thread_clock", kept),
    ("timer_for_process", reported, "timer-thread-lost"),
    ("timer_for_function", reported, "timer-thread-lost"),
    ("permissions_of_child", kept),
    ("lock_of_mapping", reported, "lock-lost"),
    ("directory_position", reported, "directory-position"),
    ("watch_of_deleted_file", refused, "watch-unnamed"),
    ("special_shared_files", kept),
    ("mode_of_empty_shm", kept),
    ("reserved_blocks", lost),
    ("flags_of_shared_file", lost),
    ("directory_of_process", kept),
    ("transparent_listeners", kept),
    ("path_of_pipe", refused, "kernel-object"),
    ("no_more_threads", kept),
    ("no_more_threads", reported, "landlock-unknown"),
    ("empty_messages", kept),
    ("empty_message_peeked", lost),
    ("empty_message_first", reported, "unread-lost"),
    ("sender_of_datagram", reported, "unread-lost"),
    ("reset_stream", kept_after_failure),
    ("reset_stream", reported, "unread-lost"),
    ("reset_messages", refused, "unix-error-unread"),
    ("memory_of_protected_child", refused, "proc-file-restricted"),
    ("replaced_directory", refused, "deleted-file-directory"),
    ("signed_segments", refused, "socket-option"),
    ("waiting_write", reported, "write-interrupted"),
    ("waiting_for_events", lost),
    ("choice_of_listener", lost),
    ("taken_one_shot", lost),
    ("mode_of_socket", lost),
    ("directory_created_again", kept),
    ("mappings_of_parent", kept),
    ("taken_edge", lost),
    ("taken_stop", lost),
]


@pytest.fixture(name="own_mounts", scope="module")
def own_mount_namespace(own_network):
    """What the machine mounts reaches workloads, and not the machine itself."""
    del own_network
    unshare(MOUNT)
    subprocess.run(["mount", "--make-rshared", "/"], check=True)


def test_each_documented_state_has_a_verdict_and_a_test():
    text = (WORKLOAD.parents[2] / "docs/reference/state.md").read_text().partition("\n## What preflight checks")[0]
    rows = re.findall(r"^\| (?!State )([^|]+) \| ([^|]+) \| ([^|]+) \|$", text, re.MULTILINE)
    names = {name for kind, function, *_ in ROWS for name in (kind, function.__name__)}
    assert f"{len(rows)} kinds" in text
    for word in ("CRIU", "Stasis", "refused", "reported", "new", "invisible"):
        assert re.search(f" {sum(row[1].startswith(word) for row in rows)} (rows say )?{word}", text), word
    for state, verdict, tests in rows:
        assert re.match("CRIU|Stasis|refused|reported|new|invisible", verdict), state
        assert tests.startswith("`"), state
        for test in re.findall("`state:(.*?)`", tests):
            assert any(re.fullmatch(test.replace("…", ".*"), name) for name in names), test


@pytest.mark.long(but=[
    "*: refused*", "*: reported", "*: noted", "nothing: *", "second_thread: *", "limit_memory: *", "socket_options: *",
    "system_v: *", "fifo_left: *", "adopted_daemon: *", "sealed_memory: *", "open_shared_memory: *",
    "waiting_client: *", "extended_attributes: *", "unix_listener_first: *", "terminal_data: *",
    "timer_of_ended_thread: *", "mappings_of_parent: *", "start_time: *", "taken_edge: *"])
@needs_root
@table(ROWS)
def test_state(own_mounts, kind, function, arguments):
    del own_mounts
    with StateCase(kind) as case:
        function(case, *arguments)
