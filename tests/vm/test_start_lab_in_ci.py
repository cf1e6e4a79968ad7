"""The job container of the GitHub workflows can start a host with systemd, on a machine with cgroup v2."""

import shlex

import yaml

from support import REPOSITORY
from support.vm_image import run
from support.waiting import wait_for

HOST = (
    "podman run --detach --tty --name=host --runtime=runc --network=lab --systemd=always --cap-add=SYS_ADMIN,NET_ADMIN "
    "--security-opt=seccomp=unconfined --security-opt=apparmor=unconfined --rootfs /image:O "
    "/bin/sh -c 'mount --make-rshared / && exec /lib/systemd/systemd'"
)


def test_prepared_job_container_starts_a_host_and_clones_the_checkout(idle_vm):
    vm = idle_vm
    container = yaml.safe_load((REPOSITORY / ".github/workflows/job.yml").read_text())["jobs"]["run"]["container"]
    volumes = " ".join(f"--volume={volume}" for volume in container["volumes"])
    # The machine cannot download packages or images, so the job uses the machine's programs and the lab's image.
    offline = f"--volume=/usr:/usr:ro --volume=$(podman image mount {vm.image.lab_image}):/image:ro"

    def step(script):
        return vm.run(f"podman exec job sh -c {shlex.quote(script)}")

    def state():
        return step("podman exec host systemctl is-system-running --wait || podman inspect --format={{.State.Status}}-container host")

    # Like Docker, this uses runc and runs each step with `exec`.
    vm.run(f"podman run --detach --name=job --runtime=runc {container['options']} {volumes} {offline} {vm.image.lab_image} sleep infinity")
    try:
        install = "podman exec --interactive job install -D /dev/stdin /checkout/.ci/prepare-container"
        run(*vm.ssh, "vm", install, stdin=(REPOSITORY / ".ci/prepare-container").read_text())
        step("git init --quiet /checkout && chown --recursive 1001 /checkout")
        step("/checkout/.ci/prepare-container")
        step(f"git clone --quiet /checkout /clone && podman network create lab && {HOST}")
        wait_for("systemd", lambda: not state().endswith("running-container"), seconds=75, every=5)
        assert state() == "running", step("podman logs --tail=20 host")
        step("bash -c 'echo > /dev/tcp/$(podman inspect --format={{.NetworkSettings.Networks.lab.IPAddress}} host)/22'")
    finally:
        vm.run("podman rm --force --volumes --time=0 job && podman image unmount --all")
