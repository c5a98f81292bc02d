# SPDX-License-Identifier: Apache-2.0
"""usage: python3 -S -E server.py [[OPTION] FOLDER] KIND WAY

Servers that answer with what they have found at their start. `GET /add/NAME` changes the state of those that have one.
Thousands of them start, so they import next to nothing.
"""
import _signal
import _socket
import _thread
import os
import sys


def read(path):
    try:
        with open(path) as file:
            return file.read()
    except FileNotFoundError:
        return None


def write(path, text, way):
    with open(path if way == "in-place" else f"{path}.new", "w") as file:
        file.write(text)
    if way == "rename":
        os.rename(f"{path}.new", path)


def names_in(folder, ending):
    return sorted(name for name in os.listdir(folder) if name.endswith(ending)) if os.path.isdir(folder) else []


def settings(way):
    if not os.path.exists("etc/app.conf"):
        os.makedirs("etc", exist_ok=True)
        write("etc/app.conf", "value=0\n", way)
    found = [read("local.conf") or read("etc/app.conf"), os.path.exists("maintenance"), os.environ.get("MODE"),
             *(read(f"etc/conf.d/{name}") for name in names_in("etc/conf.d", ".conf"))]
    return lambda _: found


def state(way):
    os.makedirs("data", exist_ok=True)
    journal = open("data/users", "a+") if way == "journal" else None  # noqa: SIM115 (it stays open)
    users = (read("data/users") or "").split()

    def answer(name):
        if name and journal:
            print(name, file=journal, flush=True)
        elif name:
            write("data/users", "\n".join([*users, name]), way)
        users.extend([name] if name else [])
        return users

    return answer


def sqlite(way):
    import _sqlite3

    def connect():
        database = _sqlite3.connect("wal.db" if "wal" in way else "app.db", isolation_level=None,
                                    check_same_thread=False)
        database.execute("pragma synchronous = off")
        return database

    def rows(database):
        return database.execute("select * from users").fetchall()

    kept = connect()
    if "wal" in way:
        kept.execute("pragma journal_mode = wal")
    kept.execute("create table if not exists users (name)")
    known = rows(kept)
    if way == "each-request":
        kept.close()
    if way == "wal-closed-at-the-end":
        # A handler would not run if the signal came just before accept().
        _signal.pthread_sigmask(_signal.SIG_BLOCK, [_signal.SIGTERM])
        _thread.start_new_thread(lambda: (_signal.sigwait([_signal.SIGTERM]), kept.close(), os._exit(0)), ())

    def answer(name):
        database = connect() if way == "each-request" else kept
        if name:
            database.execute("insert into users values (?)", [name])
        return known, rows(database)

    return answer


def plugins(way):
    def value_of(module):
        try:
            return __import__(module).value
        except (ImportError, AttributeError):
            return None

    sys.path += [os.path.abspath("user-site"), os.path.abspath("site")]
    if way == "folder":
        found = [read(f"{folder}/{name}") for folder, _, names in sorted(os.walk("plugins")) for name in sorted(names)
                 if name.endswith(".py")]
    elif way == "import":
        found = [value_of("speedups"), value_of("extras")]
    else:
        found = [(name, read(f"{folder}/{name}/entry_points.txt"), value_of(name.partition("-")[0]))
                 for folder in sys.path[-2:] for name in names_in(folder, ".dist-info")]
    return lambda _: found


def release(way):
    if way == "chdir":
        os.chdir("current")
        sys.path.insert(0, os.getcwd())
    import rules

    home = "current" if way == "argument" else "."
    found = [rules.value, read(f"{home}/app.conf"), read(f"{home}/secret/key")]
    return lambda _: found


def model(way):
    """The folder `origin` stands for a hub."""
    folder = sys.argv[-3] if way == "argument" else os.environ[way] + ("/.cache" if way == "HOME" else "")
    found = [read(f"{folder}/tuning.json"),
             *(read(f"{folder}/adapters/{name}") for name in names_in(f"{folder}/adapters", ".pt"))]
    for name in "weights.pt", "config.json":
        if not os.path.exists(f"{folder}/model/{name}"):
            os.makedirs(f"{folder}/model", exist_ok=True)
            write(f"{folder}/model/{name}", read(f"origin/{name}"), "rename")
        found.append(read(f"{folder}/model/{name}"))
    return lambda _: found


def hard_link(way):
    """It never opens its files by their own names."""
    def read_through_link(name):
        if way == "kept" and os.path.lexists(f"work/{name}"):
            os.unlink(f"work/{name}")
        try:
            if way == "symbolic":
                os.symlink(f"../data/{name}", f"work/{name}")
            else:
                os.link(name if data else f"data/{name}", f"work/{name}", src_dir_fd=data)
        except FileNotFoundError:
            return None
        text = read(f"work/{name}")
        if way != "kept":
            os.unlink(f"work/{name}")
        return text

    data = os.open("data", os.O_PATH) if way == "descriptor" else None
    found = [read_through_link("model"), read_through_link("adapter")]
    if data:
        os.close(data)
    return lambda _: found


def rotation(folder):
    """As with rotation by date, it chooses the next name at its start. `GET /add/NAME` stands for midnight."""
    path = f"{folder}/requests.log"
    requests = open(path, "a")  # noqa: SIM115 (it stays open)
    number = 1 + sum(name.startswith("requests.log.") for name in os.listdir(folder))

    def answer(name):
        nonlocal requests, number
        if name:
            requests.close()
            os.rename(path, f"{path}.{number}")
            requests, number = open(path, "a"), number + 1  # noqa: SIM115
        print("request", name, file=requests, flush=True)
        return number

    return answer


def library(way):
    import _ctypes

    try:
        handle = _ctypes.dlopen("libfastmath.so.1" if way == "dlopen" else None)
        found = _ctypes.call_function(_ctypes.dlsym(handle, "library_value"), ())
    except OSError:
        found = None
    return lambda _: found


def serve(answer):
    listener = _socket.socket()
    listener.setsockopt(_socket.SOL_SOCKET, _socket.SO_REUSEADDR, 1)
    listener.bind(("127.0.0.1", int(os.environ["PORT"])))
    listener.listen()
    os.write(2, b"listening\n")
    while True:
        with open(listener._accept()[0], "r+b", 0) as client:
            request = b""
            while not request.endswith(b"\r\n\r\n") and (part := client.read(4096)):
                request += part
            if request:
                path = request.split()[1].decode()
                text = "" if path == "/health" else repr(answer(path.partition("/add/")[2]))
                print(path, file=log, flush=True)
                client.write(f"HTTP/1.0 200 OK\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())


with open(os.environ["LOG"], "a") as log:
    serve(globals()[sys.argv[-2]](sys.argv[-1]))
