"""Runs examples/deploy/statefulset.yml under load. `cargo xtask kubernetes` calls this script.

Its arguments are the manifest, and an empty directory for the logs and the volumes. It must be the
first process in new user, network, mount and process namespaces, so that nothing outlives it.
"""

import json
import os
import random
import subprocess
import sys
import threading
import time
import urllib.error
from pathlib import Path

from control_plane import BUCKET_URL, ControlPlane, api, named, shell, wait_for
from kubelet import Kubelet, address_of

PODS = [f"poll-{n}" for n in range(5)]


def run(line: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = os.environ | variables
    return subprocess.run(line.split(), env=environment, capture_output=True, text=True)


def succeed(line: str, **variables: str) -> str:
    ran = run(line, **variables)
    assert ran.returncode == 0, f"{line}: {ran.stdout}{ran.stderr}"
    return ran.stdout


class Load(threading.Thread):
    """Sends each vote to one ready pod, as a Service would."""

    def __init__(self, kubelet: Kubelet) -> None:
        super().__init__(daemon=True)
        self.kubelet = kubelet
        self.is_stopped = False
        self.counts: list[int] = []
        self.failures: list[str] = []
        self.excused = 0

    def run(self) -> None:
        while not self.is_stopped:
            time.sleep(0.05)
            pods = self.kubelet.ready_pods()
            if not pods:
                self.failures.append("no pod is ready")
                continue

            pod = random.choice(pods)
            process = pod.process
            ran = run("poll vote client.toml tea", QUORATE_CLIENT_ADDRESSES=f"{pod.name}.poll:7200")
            if ran.returncode == 0:
                self.counts.append(int(ran.stdout))
            elif process is not None and process.poll() is not None:
                self.excused += 1
            else:
                self.failures.append(f"{pod.name}: {ran.stderr}")

    def check(self) -> None:
        """Waits for further votes, and checks all so far."""
        before = len(self.counts)
        wait_for("votes", lambda: len(self.counts) > before + 10 or self.failures)
        assert not self.failures, self.failures[:3]
        counts = list(self.counts)
        assert counts == sorted(set(counts)), "an acknowledged vote is lost"


class Scenario:
    def __init__(self, manifest: Path, root: Path) -> None:
        # The only change to the manifest.
        self.manifest = manifest.read_text().replace('every = "1h"', 'every = "10s"')
        self.plane = ControlPlane(root)
        self.kubelet = Kubelet(root)
        self.load = Load(self.kubelet)

    def found(self) -> None:
        self.plane.start()
        self.kubelet.start()
        succeed("quorate certs --domain poll.example --out certs")
        succeed(
            "kubectl create secret generic poll --from-file=certs/ca.pem "
            "--from-file=certs/node.pem --from-file=certs/node.key "
            f"--from-literal=AWS_ACCESS_KEY_ID=poll --from-literal=AWS_ENDPOINT_URL={BUCKET_URL} "
            f"--from-literal=AWS_SECRET_ACCESS_KEY={self.plane.bucket_key}"
        )
        self.apply()
        self.wait_for_empty_pods()
        succeed("quorate init")
        self.wait_for_hosts(3)
        self.load.start()

        as_node = {"QUORATE_CLIENT_TLS_CERTIFICATE": "certs/node.pem"}
        refused = run("quorate backup -", QUORATE_CLIENT_TLS_KEY="certs/node.key", **as_node)
        assert "lacks the right `admin`" in refused.stderr, refused

    def grow(self) -> None:
        self.apply(in_file=5, pods=5)
        self.wait_for_hosts(5)

    def shrink(self) -> None:
        self.apply(in_file=3, pods=5)
        self.wait_for_hosts(3)
        self.apply(in_file=3, pods=3)
        wait_for("the end of two pods", lambda: len(named("pods")) == 3)

    def grow_on_kept_volumes(self) -> None:
        assert len(named("persistentvolumeclaims")) == 5
        self.grow()

    def lose_a_volume(self) -> None:
        self.delete_with_volumes(["poll-1"])
        self.wait_for_hosts(5)

    def add_a_part(self) -> None:
        self.manifest = self.manifest.replace("/etc/poll/node.toml]", "/etc/poll/node.toml, lunch]")
        self.apply(in_file=5, pods=5)
        succeed("kubectl rollout status statefulset/poll --timeout 300s")
        self.wait_for_hosts(5)
        assert succeed("poll vote client.toml soup", QUORATE_CLIENT_PART="lunch") == "1\n"

    def back_up_without_a_pod(self) -> None:
        pod = self.kubelet.pods["poll-0"]
        pod.is_down = True
        assert pod.process is not None
        pod.process.kill()
        self.wait_for_new_backup()

        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "poll-2"}}
        try:
            api("POST", "/pods/poll-2/eviction", eviction)
        except urllib.error.HTTPError as error:
            assert error.code == 429, error
        else:
            raise AssertionError("the disruption budget has allowed a second pod to go")
        pod.is_down = False
        self.wait_for_hosts(5)

    def lose_all_volumes(self) -> None:
        self.load.is_stopped = True
        self.load.join()
        assert not self.load.failures, self.load.failures[:3]
        votes = succeed("poll count client.toml tea")
        assert int(votes) >= self.load.counts[-1]
        # The first backup may have begun before the last vote.
        self.wait_for_new_backup()
        self.wait_for_new_backup()

        self.delete_with_volumes(PODS)
        self.wait_for_empty_pods()
        time.sleep(15)
        assert not self.kubelet.ready_pods()
        assert "quorate restore" in run("quorate init").stderr

        succeed("quorate restore")
        self.wait_for_hosts(5)
        for pod in PODS:
            at_pod = {"QUORATE_CLIENT_ADDRESSES": f"{pod}.poll:7200"}
            assert succeed("poll count client.toml tea", **at_pod) == votes
            at_pod["QUORATE_CLIENT_PART"] = "lunch"
            assert succeed("poll count client.toml soup", **at_pod) == "1\n"

    def apply(self, in_file: int = 3, pods: int = 3) -> None:
        text = self.manifest.replace("replicas = 3", f"replicas = {in_file}")
        Path("applied.yml").write_text(text.replace("replicas: 3", f"replicas: {pods}"))
        succeed("kubectl apply -f applied.yml")

        addresses = [f"{pod}.poll:7200" for pod in PODS[:in_file]]
        Path("client.new").write_text(f"addresses = {json.dumps(addresses)}\n{CLIENT_TLS}")
        Path("client.new").replace("client.toml")

    def delete_with_volumes(self, pods: list[str]) -> None:
        for pod in pods:
            api("DELETE", f"/persistentvolumeclaims/data-{pod}")
        former = [self.kubelet.pods[pod] for pod in pods]
        for pod in pods:
            api("DELETE", f"/pods/{pod}")
        wait_for("the end of the pods", lambda: not any(pod.is_alive() for pod in former))

    def wait_for_empty_pods(self) -> None:
        count = Path("client.toml").read_text().count(":7200")
        wait_for("empty pods", lambda: f"{count} of {count} hosts" in run("quorate health").stdout)

    def wait_for_hosts(self, count: int) -> None:
        def is_settled() -> bool:
            ran = run("quorate status")
            Path("status.txt").write_text(ran.stdout + ran.stderr)
            is_ready = len(self.kubelet.ready_pods()) == count
            return is_ready and ran.returncode == 0 and f"{count} of {count} hosts" in ran.stdout

        wait_for(f"{count} hosts: see status.txt", is_settled)

    def wait_for_new_backup(self) -> None:
        def backups() -> set[Path]:
            return set(self.plane.bucket.glob("backups/*.backup"))

        before = backups()
        wait_for("a backup", lambda: backups() - before)


def main() -> None:
    manifest, root = (Path(argument).resolve() for argument in sys.argv[1:])
    os.chdir(root)
    threading.excepthook = abort

    # The names of the headless Service.
    names = "".join(f"{address_of(pod)} {pod}.poll\n" for pod in PODS)
    Path("hosts").write_text(f"::1 localhost\n{names}")
    shell("mount --bind hosts /etc/hosts")
    shell("mount -t tmpfs none /run")

    scenario = Scenario(manifest, root)
    under_load = [
        scenario.found,
        scenario.grow,
        scenario.shrink,
        scenario.grow_on_kept_volumes,
        scenario.lose_a_volume,
        scenario.add_a_part,
        scenario.back_up_without_a_pod,
    ]
    for step in under_load:
        began_at = time.monotonic()
        step()
        scenario.load.check()
        print(f"{step.__name__}: {time.monotonic() - began_at:.0f} s", flush=True)
    scenario.lose_all_volumes()

    load = scenario.load
    print(f"restored; {len(load.counts)} votes, and {load.excused} failed at a pod that had ended")


def abort(failure: threading.ExceptHookArgs) -> None:
    threading.__excepthook__(failure)
    os._exit(1)


CLIENT_TLS = """
[tls]
domain = "poll.example"
authorities = "certs/ca.pem"
certificate = "certs/admin.pem"
key = "certs/admin.key"
"""

if __name__ == "__main__":
    main()
