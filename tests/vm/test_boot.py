"""A deployed host boots with Debian's kernel and starts its services."""


def test_kernel_has_cgroup_v2_and_apparmor(vm):
    assert "Debian" in vm.run("uname --kernel-version")
    assert vm.run("stat --file-system --format=%T /sys/fs/cgroup") == "cgroup2fs"
    assert {"cpu", "memory"} <= set(vm.run("cat /sys/fs/cgroup/cgroup.controllers").split())
    assert vm.run("cat /sys/module/apparmor/parameters/enabled") == "Y"
    assert "(enforce)" in vm.run("cat /sys/kernel/security/apparmor/profiles")


def test_all_services_start_at_boot(first_boot):
    services, failed = first_boot
    print(f"\n{len(services)} services: {' '.join(services)}")
    applications = [f"celery-{name}-{service}" for name in ("native", "boxed") for service in ("worker@default", "beat")]
    expected = [*applications, "redis-server", "rabbitmq-server", "nftables-celery"]
    assert {f"{name}.service" for name in expected} <= set(services)
    assert {unit: (state["ActiveState"], state["NRestarts"]) for unit, state in services.items()} == dict.fromkeys(
        services, ("active", "0")
    )
    assert failed == ""
