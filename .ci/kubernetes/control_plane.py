"""A real etcd, API server and controller manager, and PostgreSQL, on a bridge in the caller's network namespace."""

import glob
import http.client
import json
import os
import shutil
import signal
import ssl
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

SERVER = "10.9.0.254"
CERTIFICATE = "certificates/apiserver.crt"
TOKEN = os.urandom(16).hex()
DEADLINE_SECONDS = 180


def run(script):
    """Returns the output of a script, which must succeed."""
    command = ["bash", "-euc", script]
    return subprocess.check_output(command, text=True, stdin=subprocess.DEVNULL, timeout=DEADLINE_SECONDS)


def until(what, condition):
    """Returns the first true result of the condition. A failed command or connection counts as false."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (OSError, subprocess.CalledProcessError):
            pass
        time.sleep(1)
    raise AssertionError(f"timed out waiting until {what}")


def api(method, path, body=None):
    """Returns the body of a successful answer, or None."""
    context = ssl.create_default_context(cafile=CERTIFICATE)
    connection = http.client.HTTPSConnection(SERVER, 6443, context=context, timeout=DEADLINE_SECONDS)
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind})
    answer = connection.getresponse()
    return json.load(answer) if answer.status < 300 else None


@contextmanager
def server(command, stop=signal.SIGKILL, user=None):
    words = command.split()
    with open(f"{Path(words[0]).name}.log", "w") as log:
        process = subprocess.Popen(words, stdout=log, stderr=log, user=user)
    try:
        yield
    finally:
        process.send_signal(stop)
        process.wait()


@contextmanager
def kubernetes():
    run(f"""ip link set lo up
        ip link add pods address 02:00:00:00:00:01 type bridge
        ip address add {SERVER}/24 dev pods
        ip link set pods up
        openssl genrsa -out accounts.key 2048
        echo {TOKEN},admin,1,system:masters > tokens""")
    api_server = f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address={SERVER} --cert-dir=certificates
        --authorization-mode=RBAC --token-auth-file=tokens --service-cluster-ip-range=10.96.0.0/16
        --service-account-issuer=https://{SERVER}:6443 --service-account-key-file=accounts.key
        --service-account-signing-key-file=accounts.key"""
    controllers = """kube-controller-manager --kubeconfig=controllers.config --leader-elect=false --secure-port=0
        --controllers=statefulset,deployment,replicaset,endpointslice,disruption,garbagecollector,serviceaccount"""

    with server("etcd --unsafe-no-fsync"), server(api_server):
        until("the API server is ready", lambda: api("GET", "/api/v1/namespaces/default/services/kubernetes"))
        os.environ.update(KUBECONFIG=os.path.abspath("kubeconfig"), KUBECACHEDIR=os.path.abspath("cache"))
        run(f"""kubectl config set-cluster test --server=https://{SERVER}:6443 --certificate-authority={CERTIFICATE}
            kubectl config set-credentials test --token={TOKEN}
            kubectl config set-context test --cluster=test --user=test
            kubectl config use-context test""")
        # kubectl rewrites its file while the controller manager starts.
        shutil.copy("kubeconfig", "controllers.config")
        api("POST", "/api/v1/nodes", {"metadata": {"name": "machine"}})
        with server(controllers):
            yield


@contextmanager
def postgres():
    programs = max(glob.glob("/usr/lib/postgresql/*/bin"))
    os.mkdir("postgres")
    shutil.chown("postgres", "postgres")
    subprocess.check_output([f"{programs}/initdb", "--no-sync", "--auth=trust", "--username=shop", "postgres"], user="postgres")
    Path("postgres/pg_hba.conf").write_text("host all all samenet trust\n")

    with server(f"{programs}/postgres -D postgres -h {SERVER} --unix_socket_directories=", signal.SIGQUIT, "postgres"):
        until("PostgreSQL is ready", lambda: run(f"{programs}/pg_isready -h {SERVER} -U shop"))
        run(f"{programs}/createdb -h {SERVER} -U shop shop")
        yield
