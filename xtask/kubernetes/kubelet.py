"""A stand-in for the scheduler and the kubelet, for machines without a container runtime.

It runs each pod of the API server as a process, with a network namespace, a host name, volumes,
variables, probes and signals as the pod asks for them. It ignores images, users and resources.
"""

import base64
import os
import shlex
import subprocess
import threading
import time
from pathlib import Path

from control_plane import Object, answers, api, named, shell


def address_of(pod: str) -> str:
    return f"fd00::1:{int(pod.rsplit('-', 1)[1])}"


def content_of(kind: str, name: str) -> dict[str, bytes]:
    data: dict[str, str] = api("GET", f"/{kind}/{name}")["data"]
    if kind == "secrets":
        return {key: base64.b64decode(text) for key, text in data.items()}
    return {key: text.encode() for key, text in data.items()}


def has_volumes(pod: Object) -> bool:
    """The scheduler leaves a pod pending while one of its claims is missing or being deleted."""
    claims = named("persistentvolumeclaims")
    present = {name for name, it in claims.items() if "deletionTimestamp" not in it["metadata"]}
    wanted = (volume.get("persistentVolumeClaim") for volume in pod["spec"]["volumes"])
    return all(claim["claimName"] in present for claim in wanted if claim)


class Probe:
    def __init__(self, container: Object, kind: str, address: str) -> None:
        self.spec: Object = container[f"{kind}Probe"]
        request = self.spec["httpGet"]
        port = next(it for it in container["ports"] if it["name"] == request["port"])
        self.url = f"http://[{address}]:{port['containerPort']}{request['path']}"
        self.failures = 0
        self.has_passed = False
        self.due_at = 0.0

    def run_if_due(self) -> None:
        if time.monotonic() < self.due_at:
            return
        self.due_at = time.monotonic() + self.spec["periodSeconds"]
        has_passed = answers(self.url, self.spec["timeoutSeconds"])
        self.failures = 0 if has_passed else self.failures + 1
        self.has_passed |= has_passed

    def has_failed(self) -> bool:
        return self.failures >= self.spec["failureThreshold"]


class Pod(threading.Thread):
    """Runs one pod until the API server has deleted it."""

    def __init__(self, root: Path, manifest: Object) -> None:
        super().__init__(name=manifest["metadata"]["name"], daemon=True)
        self.root = root
        self.spec: Object = manifest["spec"]
        self.container: Object = self.spec["containers"][0]
        self.address = address_of(self.name)
        self.directory = root / "pods" / manifest["metadata"]["uid"]
        self.is_deleted = threading.Event()
        self.is_ready = False
        # While this is set, the machine of the pod is down.
        self.is_down = False
        self.process: subprocess.Popen[bytes] | None = None

    def run(self) -> None:
        binding = {"metadata": {"name": self.name}, "target": {"name": "stand-in"}}
        api("POST", f"/pods/{self.name}/binding", binding)
        shell(f"ip netns add {self.name}")
        shell(f"ip link add name {self.name} type veth peer name eth0 netns {self.name}")
        shell(f"ip link set {self.name} master pods up")
        shell(f"ip -n {self.name} addr add {self.address}/64 dev eth0 nodad")
        shell(f"ip -n {self.name} link set eth0 up")

        while not self.is_deleted.wait(1):
            if not self.is_down:
                self.run_container()

        shell(f"ip link del {self.name}")
        shell(f"ip netns del {self.name}")
        api("DELETE", f"/pods/{self.name}?gracePeriodSeconds=0")

    def run_container(self) -> None:
        with (self.root / f"{self.name}.log").open("a") as log:
            command = self.command()
            self.process = subprocess.Popen(command, env=self.variables(), stdout=log, stderr=log)
        self.report(False)

        kinds = ["startup", "liveness", "readiness"]
        startup, liveness, readiness = (Probe(self.container, it, self.address) for it in kinds)
        while self.process.poll() is None and not self.is_deleted.wait(0.5):
            self.project_files()
            for probe in [liveness, readiness] if startup.has_passed else [startup]:
                probe.run_if_due()
            if startup.has_failed() or liveness.has_failed():
                break

            is_ready = readiness.failures == 0 or (self.is_ready and not readiness.has_failed())
            if (is_ready and readiness.has_passed) != self.is_ready:
                self.report(not self.is_ready)

        self.report(False)
        self.process.terminate()
        try:
            self.process.wait(self.spec["terminationGracePeriodSeconds"])
        except subprocess.TimeoutExpired:
            self.process.kill()

    def command(self) -> list[str]:
        self.project_files()
        steps = [
            f"hostname {self.name}",
            # The mount points of the pod must not appear on this machine.
            "mount -t tmpfs none /var/lib",
            "mount -t tmpfs none /etc",
            f"cp {shlex.quote(str(self.root / 'hosts'))} /etc/hosts",
            f"cp {shlex.quote(str(self.root / 'certs' / 'ca.pem'))} /etc/roots.pem",
        ]
        for mount in self.container["volumeMounts"]:
            source = shlex.quote(str(self.source_of(mount["name"])))
            steps.append(f"mkdir -p {mount['mountPath']}")
            steps.append(f"mount --bind {source} {mount['mountPath']}")
        steps.append(f"exec {shlex.join(self.container['command'])}")

        namespaces = ["nsenter", f"--net=/run/netns/{self.name}", "unshare", "--uts", "--mount"]
        return [*namespaces, "sh", "-c", " && ".join(steps)]

    def variables(self) -> dict[str, str]:
        # An image has root certificates, which the client of the bucket loads.
        variables = {"PATH": os.environ["PATH"], "SSL_CERT_FILE": "/etc/roots.pem"}
        for variable in self.container["env"]:
            source = variable["valueFrom"]["secretKeyRef"]
            secret = content_of("secrets", source["name"])
            if source["key"] in secret or not source.get("optional"):
                variables[variable["name"]] = secret[source["key"]].decode()
        return variables

    def source_of(self, name: str) -> Path:
        volume = next(it for it in self.spec["volumes"] if it["name"] == name)
        source = self.directory / name
        if claim := volume.get("persistentVolumeClaim"):
            uid = api("GET", f"/persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
            source = self.root / "volumes" / uid
        source.mkdir(parents=True, exist_ok=True)
        return source

    def project_files(self) -> None:
        """Brings the files of the ConfigMap and the Secret up to date."""
        for volume in self.spec["volumes"]:
            if "configMap" in volume:
                files = content_of("configmaps", volume["configMap"]["name"])
            elif "secret" in volume:
                files = content_of("secrets", volume["secret"]["secretName"])
            else:
                continue

            directory = self.source_of(volume["name"])
            for name, content in files.items():
                (directory / ".new").write_bytes(content)
                (directory / ".new").replace(directory / name)

    def report(self, is_ready: bool) -> None:
        self.is_ready = is_ready
        condition = {"type": "Ready", "status": str(is_ready)}
        status = {"phase": "Running", "conditions": [condition]}
        api("PATCH", f"/pods/{self.name}/status", {"status": status})


class Kubelet(threading.Thread):
    def __init__(self, root: Path) -> None:
        super().__init__(daemon=True)
        self.root = root
        self.pods: dict[str, Pod] = {}

    def run(self) -> None:
        while True:
            self.pods = {name: pod for name, pod in self.pods.items() if pod.is_alive()}
            for name, manifest in named("pods").items():
                is_deleted = "deletionTimestamp" in manifest["metadata"]
                is_new = name not in self.pods and "nodeName" not in manifest["spec"]
                if is_new and has_volumes(manifest):
                    pod = Pod(self.root, manifest)
                    pod.start()
                    self.pods = self.pods | {name: pod}
                if is_deleted and name in self.pods:
                    self.pods[name].is_deleted.set()
            time.sleep(0.5)

    def ready_pods(self) -> list[Pod]:
        """Returns the pods to which a Service would send requests."""
        return [pod for pod in self.pods.values() if pod.is_ready and not pod.is_deleted.is_set()]
