"""Runs each program as its documentation says. Most examples check themselves, and need no entry in `RUNS`."""

from processes import Terminal, free_ports


def run(program):
    with Terminal() as terminal:
        for test in program.tests:
            terminal.start(test, folder=program.package_folder).succeeds()

        if program.path in RUNS:
            RUNS[program.path](terminal, program.executables)
        else:
            for executable in program.executables.values():
                terminal.start(executable).succeeds()


def auction(terminal, executables):
    port = free_ports(9)
    launcher = terminal.start(executables["auction"], "--port", str(port))
    for page in range(port, port + 3):
        launcher.answers(page, "GET", "/auctions")
    launcher.stops()


def bank(terminal, executables):
    terminal.start(executables["bank"], "4").succeeds()


def counters(terminal, executables):
    port = free_ports()
    for count in ["1", "2"]:
        node = terminal.start(executables["counters"], HTTP=f"127.0.0.1:{port}")
        node.answers(port, "GET", "/visits")
        if node.answers(port, "POST", "/visits") != count:
            raise node.failure(f"did not count visit {count}")
        node.stops()


def farm(terminal, executables):
    address = f"127.0.0.1:{free_ports()}"
    terminal.start(executables["farm_host"], "h1@localhost", address).prints("listening")
    terminal.start(executables["farm"], f"h1@localhost={address}").succeeds()


def kubernetes(terminal, executables):
    port = free_ports()
    pod = terminal.start(executables["pod"], HTTP=f"127.0.0.1:{port}")
    pod.answers(port, "GET", "/")
    pod.stops()


def lobby(terminal, executables):
    port = free_ports(9)
    launcher = terminal.start(executables["lobby"], str(port))
    token = launcher.answers(port, "POST", "/sessions", "ada")
    launcher.answers(port + 1, "GET", f"/sessions/{token}")
    launcher.stops()


def remote_worker(terminal, executables):
    address = f"127.0.0.1:{free_ports()}"
    queue = terminal.start(executables["remote_worker"], "queue", address)
    queue.prints("waits for workers")
    terminal.start(executables["remote_worker"], "worker", address)
    queue.succeeds()


def service(terminal, executables):
    def start(name):
        settings = {"NODE": name, "COOKIE": "example", "STORE": "memory", "LISTEN": "127.0.0.1:0", "DISCOVER": "machine:"}
        return terminal.start(executables["service"], **{f"STARLINGS_{key}": value for key, value in settings.items()})

    first = start("a@localhost")
    first.prints("from a@localhost")
    second = start("b@localhost")
    second.prints("from a@localhost")
    first.stops()
    second.prints("from b@localhost")


def stored_carts(terminal, executables):
    nodes = [terminal.start(executables["stored_carts"], f"{name}@localhost") for name in "abc"]
    for node in nodes:
        node.prints("ready")

    nodes[0].enter("alice tea")
    nodes[0].prints("ok: added")
    nodes[1].enter("alice")
    nodes[1].prints("ok: tea")


def tutorials(terminal, executables):
    """The release's own test has run every step."""


RUNS = {
    "examples/auction": auction,
    "examples/bank": bank,
    "examples/farm": farm,
    "examples/kubernetes": kubernetes,
    "examples/lobby": lobby,
    "examples/service.rs": service,
    "extensions/jobs/examples/remote_worker.rs": remote_worker,
    "extensions/postgres/examples/stored_carts.rs": stored_carts,
    "extensions/runner/examples/counters.rs": counters,
    "tutorials": tutorials,
}
