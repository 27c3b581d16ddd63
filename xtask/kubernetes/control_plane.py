"""The real etcd, API server and controller manager of Kubernetes, and MinIO as the bucket."""

import json
import os
import secrets
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

Object = dict[str, Any]

GATEWAY = "fd00::1"
BUCKET_URL = f"http://[{GATEWAY}]:9000"
PROXY_URL = "http://[::1]:8001"
NAMESPACE = "/api/v1/namespaces/default"

# No address here is meant for a proxy of the environment.
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def shell(line: str) -> None:
    subprocess.run(line.split(), check=True)


def wait_for(goal: str, is_reached: Callable[[], object], seconds: float = 180) -> None:
    deadline = time.monotonic() + seconds
    while not is_reached():
        if time.monotonic() > deadline:
            raise AssertionError(f"waited {seconds} s for {goal}")
        time.sleep(0.5)


def answers(url: str, seconds: float = 2) -> bool:
    try:
        HTTP.open(url, timeout=seconds).read()
    except OSError:
        return False
    return True


def api(method: str, path: str, body: Object | None = None) -> Object:
    """Calls the API server for a path in the default namespace. Raises `HTTPError`."""
    kind = "merge-patch+json" if method == "PATCH" else "json"
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": f"application/{kind}"}
    request = urllib.request.Request(PROXY_URL + NAMESPACE + path, data, headers, method=method)
    with HTTP.open(request, timeout=30) as response:
        return json.load(response)


def named(kind: str) -> dict[str, Object]:
    return {item["metadata"]["name"]: item for item in api("GET", f"/{kind}")["items"]}


class ControlPlane:
    """Needs a network namespace of its own, in which the pods get only IPv6 addresses."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.bucket_key = secrets.token_hex(16)
        self.bucket = root / "minio" / "poll"

    def start(self) -> None:
        shell("ip link set lo up")
        shell("ip link add name pods type bridge")
        shell(f"ip addr add {GATEWAY}/64 dev pods nodad")
        shell("ip link set pods up")

        self.start_bucket()
        self.start_api_server()
        controllers = "statefulset,disruption,pvc-protection,serviceaccount"
        self.spawn(
            "kube-controller-manager --kubeconfig kubeconfig --leader-elect=false "
            f"--secure-port 0 --controllers {controllers}"
        )

    def start_bucket(self) -> None:
        self.bucket.mkdir(parents=True)
        self.spawn(
            "minio server --address [::]:9000 minio",
            MINIO_ROOT_USER="poll",
            MINIO_ROOT_PASSWORD=self.bucket_key,
            MINIO_UPDATE="off",
            MINIO_BROWSER="off",
        )

    def start_api_server(self) -> None:
        token = secrets.token_hex(16)
        (self.root / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
        subprocess.run("openssl genrsa -out accounts.key".split(), cwd=self.root, check=True)

        self.spawn(
            "etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls http://[::1]:2379 "
            "--advertise-client-urls http://[::1]:2379 --listen-peer-urls http://[::1]:2380"
        )
        self.spawn(
            "kube-apiserver --etcd-servers http://[::1]:2379 --cert-dir api --bind-address :: "
            f"--advertise-address {GATEWAY} --service-cluster-ip-range fd01::/112 "
            "--token-auth-file tokens.csv --service-account-issuer poll "
            "--service-account-key-file accounts.key "
            "--service-account-signing-key-file accounts.key"
        )

        authority = self.root / "api" / "apiserver.crt"
        wait_for("the certificate of the API server", authority.exists)
        cluster = {"server": f"https://[{GATEWAY}]:6443", "certificate-authority": str(authority)}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (self.root / "kubeconfig").write_text(json.dumps(config))
        os.environ["KUBECONFIG"] = str(self.root / "kubeconfig")
        self.spawn("kubectl proxy --address [::1] --accept-hosts .*")
        wait_for("the API server", lambda: answers(f"{PROXY_URL}/readyz"))

    def spawn(self, line: str, **variables: str) -> None:
        """Starts a server, which ends with the process namespace of this script."""
        arguments = line.split()
        with (self.root / f"{arguments[0]}.log").open("w") as log:
            environment = os.environ | variables | {"HOME": str(self.root)}
            subprocess.Popen(arguments, cwd=self.root, env=environment, stdout=log, stderr=log)
