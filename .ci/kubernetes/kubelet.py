"""Stands in for the scheduler, the kubelet and the cluster's DNS. A pod is a process with its own network and root folder."""

import base64
import http.client
import itertools
import re
import shlex
import shutil
import subprocess
import threading
import time
from pathlib import Path

from control_plane import CERTIFICATE, SERVER, api, run, until

POD_NUMBERS = itertools.count(1)

# The commands of kubectl that need a real kubelet.
KUBECTL = r"""
kubectl() {
    case $1:${2-} in
        exec:deployment/*) kubectl exec "$(command kubectl get pods -o name | head -n 1)" "${@:3}" ;;
        exec:*) sh "pods/${2#pod/}.sh" "${@:4}" ;;
        cp:*:*) kubectl exec "${2%:*}" -- cat "${2#*:}" > "$3" ;;
        cp:*) kubectl exec "${3%:*}" -- tee "${3#*:}" < "$2" > /dev/null ;;
        *) command kubectl --warnings-as-errors "$@" ;;
    esac
}
"""


def request(address, port, method, path):
    """Returns the body of a successful answer, or raises OSError."""
    connection = http.client.HTTPConnection(address, port, timeout=20)
    connection.request(method, path)
    answer = connection.getresponse()
    text = answer.read().decode()
    if answer.status != 200:
        raise OSError(f"{method} {path} at {address}: {answer.status} {text}")
    return text


def folder(path):
    Path(path).mkdir(parents=True, exist_ok=True)
    return Path(path)


class Pod:
    def __init__(self, namespace, manifest):
        self.namespace, self.name, self.spec = namespace, manifest["metadata"]["name"], manifest["spec"]
        [self.container] = self.spec["containers"]
        self.number = next(POD_NUMBERS)
        self.address = f"10.9.0.{self.number}"
        self.path = f"/api/v1/namespaces/{namespace}/pods/{self.name}"
        self.log = folder("pods") / f"{self.number}-{self.name}.log"
        self.was_ready, self.is_stopping, self.is_lost = None, False, False

        network = f"pod{self.number}"
        run(f"""ip netns add {network}
            ip link add {network} type veth peer name eth0 netns {network}
            ip link set {network} master pods up
            ip -n {network} address add {self.address}/24 dev eth0
            ip -n {network} link set eth0 up
            ip -n {network} link set lo up""")
        enter = Path(f"pods/{self.name}.sh")
        enter.write_text(f'exec nsenter --net=/run/netns/{network} unshare --mount sh -ec {shlex.quote(self.script())} sh "$@"')

        api("POST", f"{self.path}/binding", {"metadata": {"name": self.name}, "target": {"name": "machine"}})
        with self.log.open("w") as log:
            self.process = subprocess.Popen(["sh", enter, *self.container.get("command", ["shop"])], stdout=log, stderr=log)

    def script(self):
        """Mounts the container's files, and runs its arguments there. Only its own mount namespace sees these mounts."""
        root = folder(f"pods/{self.number}/root")
        folder(root / "tmp")
        mode = "ro" if self.container.get("securityContext", {}).get("readOnlyRootFilesystem") else "rw"
        lines = [f"mount --bind -o {mode} {root} {root}"]

        for source in ["/usr", "/lib", "/lib64", "etc", "image"]:
            if Path(source).exists():
                lines.append(f"mount --rbind -o ro {source} {folder(f'{root}/{source}')}")
        for mount in self.container["volumeMounts"]:
            [volume] = [volume for volume in self.spec["volumes"] if volume["name"] == mount["name"]]
            mode = "ro" if "secret" in volume else "rw"
            lines.append(f"mount --bind -o {mode} {self.volume(volume)} {folder(str(root) + mount['mountPath'])}")

        variables = shlex.join(f"{name}={value}" for name, value in self.variables().items())
        lines.append(f'exec chroot {root} /usr/bin/env -i -C {self.container.get("workingDir", "/")} {variables} "$@"')
        return "\n".join(lines)

    def volume(self, volume):
        if claim := volume.get("persistentVolumeClaim"):
            return folder(f"volumes/{self.namespace}/{claim['claimName']}")

        place = folder(f"pods/{self.number}/{volume['name']}")
        if secret := volume.get("secret"):
            for key, text in self.secret(secret["secretName"]).items():
                (place / key).write_text(text)
                (place / key).chmod(secret["defaultMode"])
        elif "projected" in volume:
            answer = api("POST", f"/api/v1/namespaces/{self.namespace}/serviceaccounts/default/token", {"spec": {}})
            (place / "token").write_text(answer["status"]["token"])
            (place / "namespace").write_text(self.namespace)
            shutil.copy(CERTIFICATE, place / "ca.crt")
        return place

    def secret(self, name):
        data = api("GET", f"/api/v1/namespaces/{self.namespace}/secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def variables(self):
        values = dict(PATH="/image:/usr/bin", HTTP="0.0.0.0:8080", KUBERNETES_SERVICE_HOST=SERVER, KUBERNETES_SERVICE_PORT=6443)
        values["HOSTNAME"] = self.name
        for variable in self.container.get("env", []):
            source = variable.get("valueFrom", {})
            if field := source.get("fieldRef"):
                value = {"metadata.name": self.name, "status.podIP": self.address}[field["fieldPath"]]
            elif reference := source.get("secretKeyRef"):
                secret = self.secret(reference["name"])
                if reference.get("optional") and reference["key"] not in secret:
                    continue
                value = secret[reference["key"]]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda match: values[match[1]], variable["value"])
            values[variable["name"]] = value
        return values

    def is_ready(self):
        ports = {port["name"]: port["containerPort"] for port in self.container.get("ports", [])}
        try:
            for kind in ["startupProbe", "readinessProbe", "livenessProbe"]:
                if probe := self.container.get(kind):
                    request(self.address, ports[probe["httpGet"]["port"]], "GET", probe["httpGet"]["path"])
        except OSError:
            return False
        return True

    def report_status(self):
        is_ready = self.is_ready()
        condition = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}
        status = {"phase": "Running", "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": [condition]}
        if is_ready != self.was_ready and api("PATCH", f"{self.path}/status", {"status": status}):
            self.was_ready = is_ready

    def stop(self):
        if not self.is_stopping:
            self.is_stopping = True
            self.process.terminate()
        if self.process.poll() is not None:
            api("DELETE", f"{self.path}?gracePeriodSeconds=0")


class Kubelet(threading.Thread):
    """Creates a namespace, makes it that of kubectl, and runs its pods for the length of a `with` block."""

    def __init__(self, namespace):
        super().__init__()
        self.namespace, self.pods, self.is_over = namespace, {}, threading.Event()
        # The addresses to which the Service for customers would send requests.
        self.serving = []

    def __enter__(self):
        run(f"kubectl create namespace {self.namespace}; kubectl config set-context --current --namespace={self.namespace}")
        until("the controllers run", lambda: api("GET", f"/api/v1/namespaces/{self.namespace}/serviceaccounts/default"))
        (folder("etc") / "nsswitch.conf").write_text("hosts: files\n")
        Path("etc/host.conf").write_text("multi on\n")
        self.start()
        return self

    def __exit__(self, *_):
        self.is_over.set()
        self.join()
        for pod in self.running():
            pod.process.kill()
            pod.process.wait()

    def running(self):
        return [pod for pod in list(self.pods.values()) if pod.process.poll() is None]

    def run(self):
        while not self.is_over.wait(0.5):
            self.publish_endpoints()
            for manifest in api("GET", f"/api/v1/namespaces/{self.namespace}/pods")["items"]:
                uid = manifest["metadata"]["uid"]
                if uid not in self.pods:
                    self.pods[uid] = Pod(self.namespace, manifest)

                pod = self.pods[uid]
                if "deletionTimestamp" in manifest["metadata"] and not pod.is_lost:
                    pod.stop()
                else:
                    pod.report_status()

    def publish_endpoints(self):
        hosts, serving = ["127.0.0.1 localhost", f"{SERVER} db"], []
        for part in api("GET", f"/apis/discovery.k8s.io/v1/namespaces/{self.namespace}/endpointslices")["items"]:
            service = part["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in part["endpoints"] or []:
                if not endpoint["conditions"]["ready"]:
                    continue
                [address] = endpoint["addresses"]
                hosts.append(f"{address} {service}")
                if "hostname" in endpoint:
                    hosts.append(f"{address} {endpoint['hostname']}.{service}")
                if service == "shop-http":
                    serving.append(address)

        self.serving = serving
        Path("etc/next").write_text("\n".join(hosts) + "\n")
        Path("etc/next").replace("etc/hosts")
