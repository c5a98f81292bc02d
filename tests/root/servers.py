# SPDX-License-Identifier: Apache-2.0
"""Real servers, as users run them. Each counts its requests, and continues to count after a checkpoint
and in each restored copy. Those whose program is not installed are skipped."""
import shutil
import socket
import urllib.request

import pytest

from harness import equal, program, wait_until
from harness.plugin import needs_root
from harness.processes import free_port
from harness.snapshotctl import Snapshotctl, expect_gone

pytestmark = needs_root

PYTHON = """
import http.server, sys
count = 0
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        global count
        count += 1
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"%d" % count)
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""

NODE = """
let count = 0;
require("http").createServer((_, answer) => answer.end(String(++count))).listen(process.argv[2]);
"""

# The first process listens for its workers, and keeps the count.
NODE_WORKERS = """
const cluster = require("cluster");
if (cluster.isPrimary) {
  let count = 0;
  for (let i = 0; i < 2; i++)
    cluster.fork().on("message", function () { this.send(++count); });
} else {
  require("http").createServer((_, answer) => {
    process.once("message", (count) => answer.end(String(count)));
    process.send("count");
  }).listen(process.argv[2]);
}
"""

JAVA = """
import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;
public class Server {
    static int count = 0;
    public static void main(String[] arguments) throws Exception {
        HttpServer server = HttpServer.create(new InetSocketAddress(Integer.parseInt(arguments[0])), 0);
        server.createContext("/", exchange -> {
            byte[] answer = String.valueOf(++count).getBytes();
            exchange.sendResponseHeaders(200, answer.length);
            exchange.getResponseBody().write(answer);
            exchange.close();
        });
        server.start();
    }
}
"""


def script(folder, name, text):
    path = folder / name
    path.write_text(text)
    return str(path)


def redis(folder):
    """Its programs are one file, which is the server if that is its name. Debian has the file in redis-tools,
    and redis-server would also start a service."""
    (folder / "redis-server").symlink_to(shutil.which("redis-check-rdb"))
    return [str(folder / "redis-server"), "--save", "", "--port"]


def count_by_http(port):
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=20) as answer:
        return int(answer.read())


def count_by_redis(port):
    with socket.create_connection(("127.0.0.1", port), timeout=20) as connection:
        connection.sendall(b"INCR count\r\n")
        return int(connection.recv(64).decode().strip(":\r\n"))


# The program that has to be installed, the command (its last word is the port), and how to count.
SERVERS = {
    "python": ("python3", lambda folder: ["python3", script(folder, "server.py", PYTHON)], count_by_http),
    "node": ("node", lambda folder: ["node", script(folder, "server.js", NODE)], count_by_http),
    "node with workers": ("node", lambda folder: ["node", script(folder, "workers.js", NODE_WORKERS)],
                          count_by_http),
    "java": ("java", lambda folder: ["java", script(folder, "Server.java", JAVA)], count_by_http),
    "redis": ("redis-check-rdb", redis, count_by_redis),
}


def answer(count, port):
    """What the server has counted so far; 0: it doesn't answer."""
    try:
        return count(port)
    except OSError:
        return 0


@pytest.mark.usefixtures("own_network")
@pytest.mark.parametrize("name", SERVERS)
@pytest.mark.long(but=["python", "node with workers"])
def test_server(name, folder):
    needed, command, count = SERVERS[name]
    if not shutil.which(needed):
        pytest.skip(f"{needed} is not installed")
    port, product = free_port(), Snapshotctl(program("src/programs/snapshotctl/snapshotctl"), str(folder / "root"))
    server = product.run("server", [], [*command(folder), str(port)])
    # The server also counts a request whose answer came too late.
    first = wait_until(lambda: answer(count, port), f"an answer of {name}")
    equal(count(port), first + 1, "count of the source")
    product.checkpoint("server", "--leave-running")
    equal(count(port), first + 2, "count of the source after a checkpoint")
    snapshot = product.checkpoint("server")
    expect_gone(server)
    for _ in range(2):
        copy = product.restore(snapshot["id"])
        equal([count(port), count(port)], [first + 3, first + 4], "counts of a restored copy")
        product.stop(copy)
