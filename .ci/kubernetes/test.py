#!/usr/bin/env python3
"""Tests discovery, the example manifests and the commands in their comments against real Kubernetes controllers.

usage: test.py SERVICE SHELL [discovery|voters|database]...

SERVICE is the runner's example `counters`, with the feature `kubernetes`. The test needs root, Debian's PostgreSQL, and
etcd and the programs of Kubernetes on the path. It runs in a network namespace of its own, so it reaches no other cluster.
"""

import os
import random
import re
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

sys.dont_write_bytecode = True

from control_plane import DEADLINE_SECONDS, kubernetes, postgres, run, until
from kubelet import KUBECTL, Kubelet, folder, request

EXAMPLES = Path(__file__).resolve().parents[2] / "examples/kubernetes"
KEYS = range(12)


def discovery(kubelet):
    manifest = Path("postgres.yaml").read_text().replace("replicas: 3", "replicas: 1")
    Path("watching.yaml").write_text(manifest.replace("dns:shop:4040", "kubernetes:shop"))
    run(f"kubectl create secret generic shop --from-literal=cookie={os.urandom(32).hex()} --from-literal=store=memory")
    run("kubectl apply -f watching.yaml")
    [first] = until("the pod runs", kubelet.running)
    until("the pod logs the refusal", lambda: "403 Forbidden" in first.log.read_text())
    assert not first.is_ready()
    run("kubectl apply -f watch.yaml")
    until("the pod is ready", first.is_ready)
    print("ok: a pod is ready only with the permissions of watch.yaml")

    # This pod finds only itself, so the first one must dial it.
    quiet = manifest.replace("dns:shop:4040", "hosts:$(POD_IP):4040").replace("metadata: {name: shop}", "metadata: {name: quiet}")
    Path("quiet.yaml").write_text(quiet)
    run("kubectl apply -f quiet.yaml")
    until("the pods are connected", lambda: "peer=shop@quiet-" in first.log.read_text())
    print("ok: a running pod discovers a new one")


def voters(kubelet):
    counts = start_and_roll(kubelet, "shop.yaml", "statefulset")

    run(KUBECTL + commands("shop.yaml")[1] + "mv shop-*.backup shop.backup")
    count_all(kubelet, counts.copy())
    run(KUBECTL + commands("restore.yaml")[0])
    until("the restored pods serve", lambda: len(kubelet.serving) == 3)
    count_all(kubelet, counts)
    print("ok: restore.yaml restores a backup")


def database(kubelet):
    with postgres():
        counts = start_and_roll(kubelet, "postgres.yaml", "deployment")
        scale(kubelet, "deployment", 1)

        # No kubelet confirms the end of a pod on a lost machine, so its address stays in the headless Service.
        [lost] = kubelet.running()
        lost.is_lost = True
        run(f"ip link set pod{lost.number} down")
        lost.process.kill()
        run(f"kubectl delete pod {lost.name} --wait=false")
        until("another pod serves", lambda: kubelet.serving and lost.address not in kubelet.serving)
        count_all(kubelet, counts)
        print("ok: the only pod is replaced after the loss of its machine")


def start_and_roll(kubelet, manifest, kind):
    """Returns the counts that the service has acknowledged."""
    # The test's database has no certificate.
    *setup, init = commands(manifest)[0].replace("?sslmode=verify-full", "?sslmode=disable").splitlines()
    run(KUBECTL + "\n".join(setup))
    until("three pods wait", lambda: sum("waiting to start" in pod.log.read_text() for pod in kubelet.running()) == 3)
    assert not kubelet.serving
    until("the store is created", lambda: run(KUBECTL + init))
    until("three pods serve", lambda: len(kubelet.serving) == 3)
    print(f"ok: {manifest} starts after `init`")

    counts, old = Counter(), kubelet.running()
    deadline = time.monotonic() + DEADLINE_SECONDS
    run(f"kubectl rollout restart {kind}/shop")
    while any(pod.process.poll() is None for pod in old) or len(kubelet.serving) < 3:
        assert time.monotonic() < deadline, "the rollout is stuck"
        count_all(kubelet, counts)
    assert [pod.process.returncode for pod in old] == [0, 0, 0]
    print(f"ok: {manifest} rolls, and each of {counts.total()} requests counts once")

    scale(kubelet, kind, 0)
    scale(kubelet, kind, 3)
    count_all(kubelet, counts)
    print(f"ok: {manifest} keeps its data through a scale to zero")
    return counts


def commands(manifest):
    """The blocks of indented commands in the comments of a manifest."""
    blocks = re.findall(r"(?:^#   .*\n)+", Path(manifest).read_text(), re.M)
    return [re.sub(r"^#   ", "", block, flags=re.M) for block in blocks]


def scale(kubelet, kind, replicas):
    run(f"kubectl scale {kind}/shop --replicas={replicas}")
    until(f"{replicas} pods serve", lambda: len(kubelet.serving) == len(kubelet.running()) == replicas)


def count_all(kubelet, counts):
    for key in KEYS:
        counts[key] += 1
        answer = request(random.choice(kubelet.serving), 8080, "POST", f"/{key}")
        assert answer == str(counts[key]), f"the counter {key} is at {answer} instead of {counts[key]}"
        time.sleep(0.1)


def main(service, shell, *names):
    place = Path(tempfile.mkdtemp(prefix="starlings-kubernetes-"))
    print(f"If a test fails, the logs stay in {place}.")
    shutil.copytree(EXAMPLES, place, dirs_exist_ok=True)
    shutil.copy(service, folder(place / "image") / "shop")
    shutil.copy(shell, place / "image/starlings")
    # PostgreSQL runs as another user.
    place.chmod(0o755)
    os.chdir(place)

    tests = {test.__name__: test for test in [discovery, voters, database]}
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    run("mount -t tmpfs run /run")
    with kubernetes():
        for name in names or tests:
            with Kubelet(name) as kubelet:
                tests[name](kubelet)
    shutil.rmtree(place)


if len(sys.argv) < 3:
    sys.exit(__doc__)
elif sys.argv[1] == "--isolated":
    main(*sys.argv[2:])
else:
    command = ["unshare", "--net", "--mount", sys.executable, "-u", __file__, "--isolated", *sys.argv[1:]]
    os.execvpe("unshare", command, {"PATH": os.environ["PATH"]})
