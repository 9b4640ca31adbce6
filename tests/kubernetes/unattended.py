"""The steps for self-initialization, the claim, and the Job that applies the configuration."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from launcher import CheckFailed, check
from namespace import is_ready, wait_for
from release import SERVER_PODS, Release

if TYPE_CHECKING:
    from steps import Scenario

CLAIM_CONSUMED = "the claim is already consumed"
QUOTA = "sys/quotas/rate-limit/changed"


def unattended(scenario: Scenario) -> None:
    """Check that one `helm install` gives a pod its secret, and leaves no root token."""
    release = scenario.release
    pods = release.namespace.get("pods", SERVER_PODS)["items"]
    check([is_ready(pod) for pod in pods] == [True] * 3, "three pods are not ready")
    scenario.application.wait_for_file(release.passwords["app"])
    policies = set()
    for accessor in json.loads(release.cli("list", "-format=json", "auth/token/accessors")):
        token = json.loads(release.cli("token", "lookup", "-format=json", "-accessor", accessor))
        policies.update(token["data"]["policies"])
    check("admin" in policies, f"the list lacks this test's own token: {policies}")
    check("root" not in policies, "a root token exists")
    check("tenure-apply" not in policies, "the Job did not revoke its token")
    shares = json.loads(claim(release)["tenure/recovery-keys"])
    check(len(shares) == 1 and shares[0]["share_base64"], f"recovery key shares: {shares}")


def changed_value(scenario: Scenario) -> None:
    """Change the configuration by upgrade and rollback, and fail an upgrade with an invalid file."""
    release = scenario.release
    files = release.values["server"]["apply"]["files"]
    claim_before, pods_before = claim(release), release.pod_uids()

    def rate() -> int:
        return int(release.cli("read", "-field=rate", QUOTA))

    for value in (5000, 6000):
        files["quota.json"] = {"resource": {QUOTA: {"path": "app/", "rate": value}}}
        release.apply_values()
        check(rate() == value, f"the rate is not {value} after the upgrade")
    release.namespace.helm("rollback", "tenure")
    check(rate() == 5000, "the rollback did not restore the rate")

    files["invalid.hcl"] = 'resource "auth/kubernetes/role/other" {\n  no_such_field = 1\n}\n'
    error = failure_of(release.apply_values)
    check("tenure-apply" in error, f"Helm does not name the Job: {error}")
    log = release.namespace.kubectl("logs", "job/tenure-apply")
    check("invalid.hcl:2" in log and "no_such_field" in log, f"the Job's log is {log}")
    check(rate() == 5000, "the failed upgrade changed the rate")

    del files["invalid.hcl"]
    release.apply_values()
    check(rate() == 6000, "the corrected upgrade did not change the rate")
    check(release.pod_uids() == pods_before, "a changed file restarted a pod")
    check(claim(release) == claim_before, "the claim changed")


def kept_claim(scenario: Scenario) -> None:
    """Apply, replace, uninstall and install the chart, none of which may reset the claim."""
    release, namespace = scenario.release, scenario.namespace
    before = claim(release)
    # Argo CD syncs with one of these commands.
    manifest = release.render("server/claim.yaml")
    namespace.kubectl("apply", "--filename=-", stdin=manifest)
    namespace.kubectl("apply", "--server-side", "--force-conflicts", "--filename=-", stdin=manifest)
    error = failure_of(lambda: namespace.kubectl("replace", "--filename=-", stdin=manifest))
    check("immutable" in error, error)
    check(claim(release) == before, "a sync changed the claim")

    release.uninstall()
    wait_for("the pods to stop", lambda: not release.pod_uids())
    check(claim(release) == before, "uninstalling changed the claim")
    release.apply_values("--wait")
    check(claim(release) == before, "installing again changed the claim")


def founder_volume(scenario: Scenario) -> None:
    """Start the first pod on an empty volume while its peers are stopped."""
    release, namespace = scenario.release, scenario.namespace
    before = release.seal_status("tenure-0")["cluster_id"]
    namespace.kubectl("scale", "statefulset/tenure", "--replicas=0")
    wait_for("the pods to stop", lambda: not release.pod_uids())
    namespace.kubectl("delete", "pvc", "data-tenure-0")
    namespace.kubectl("scale", "statefulset/tenure", "--replicas=1")
    check_founder_waits(release, "self-initialization is blocked")
    namespace.kubectl("scale", "statefulset/tenure", "--replicas=3")
    release.wait_until_healthy()
    check(release.seal_status("tenure-0")["cluster_id"] == before, "the cluster ID changed")
    scenario.load.verify(pod="tenure-0")


def all_volumes(scenario: Scenario) -> None:
    """Delete the release and all volumes, install it again, and restore a snapshot."""
    release = scenario.release
    saved, pods = scenario.save_snapshot(), release.pods()
    release.uninstall()
    scenario.namespace.kubectl("delete", "pvc", *(f"data-{pod}" for pod in pods))
    # The Job would wait for a cluster.
    release.apply_values("--no-hooks")
    check_founder_waits(release, CLAIM_CONSUMED)
    initialize_for_restore(release)
    scenario.restore_snapshot(saved)
    release.apply_values()


def only_volume(scenario: Scenario) -> None:
    """Delete a one-node cluster's volume, and restore a snapshot."""
    release, namespace = scenario.release, scenario.namespace
    saved = scenario.save_snapshot()
    namespace.kubectl("delete", "pvc", "data-tenure-0", "--wait=false")
    namespace.kubectl("delete", "pod", "tenure-0")
    check_founder_waits(release, CLAIM_CONSUMED)
    initialize_for_restore(release)
    scenario.restore_snapshot(saved)


def start_over(scenario: Scenario) -> None:
    """Delete the volume and the claim, install with a mistake, and correct it by upgrade."""
    release, namespace = scenario.release, scenario.namespace
    saved, apply = scenario.save_snapshot(), release.values["server"]["apply"]
    release.uninstall()
    namespace.kubectl("delete", "pvc/data-tenure-0", "configmap/tenure-claim")
    apply["secrets"].remove("admin")
    release.apply_values("--no-hooks")
    wait_for("the error", lambda: "main.hcl:" in namespace.kubectl("logs", "tenure-0"))
    check("data" not in namespace.get("configmap", "tenure-claim"), "the mistake consumed the claim")
    apply["secrets"].append("admin")
    release.apply_values("--no-hooks")
    namespace.kubectl("delete", "pod", SERVER_PODS)
    release.log_in()
    scenario.restore_snapshot(saved)


def existing_cluster(scenario: Scenario) -> None:
    """Add the Job and self-initialization to a manually initialized cluster."""
    release, namespace = scenario.release, scenario.namespace
    cluster_id = release.seal_status("tenure-0")["cluster_id"]
    wait_for("the claim", lambda: claim(release)["tenure/state"] == "recorded")

    policy = {"policy": 'path "added/*" { capabilities = ["read"] }'}
    release.values["server"] |= {
        "selfInit": {"enabled": True, "recoveryKeys": {"waive": True}},
        "apply": {"files": {"added.json": {"policy": {"added": policy}}}},
    }
    release.apply_values("--no-hooks", "--wait")
    access = release.directory / "helm-chart.hcl"
    access.write_text(namespace.get("configmap", "tenure-apply")["data"][access.name])
    release.cli("apply", str(access))
    release.apply_values()
    check("added/*" in release.cli("policy", "read", "added"), "the Job did not add the policy")
    check(release.seal_status("tenure-0")["cluster_id"] == cluster_id, "the cluster ID changed")


def claim(release: Release) -> dict[str, Any]:
    """Returns the claim's UID and the server's annotations, after checking that it is consumed."""
    found = release.namespace.get("configmap", "tenure-claim")
    check(found.get("data") and found.get("immutable"), f"the claim is not consumed: {found}")
    annotations = found["metadata"]["annotations"].items()
    own = {key: value for key, value in annotations if key.startswith("tenure/")}
    return {"uid": found["metadata"]["uid"], **own}


def failure_of(action: Callable[[], object]) -> str:
    """Returns the error of an action that must fail."""
    try:
        action()
    except CheckFailed as error:
        return str(error)
    raise CheckFailed("a command succeeded that should have failed")


def initialize_for_restore(release: Release) -> None:
    error = failure_of(release.initialize)
    check(CLAIM_CONSUMED in error, error)
    consent = "tenure/allow-manual-init=true"
    release.namespace.kubectl("annotate", "configmap", "tenure-claim", consent)

    def initialize() -> bool:
        try:
            release.initialize()
        except CheckFailed as error:
            # For up to 30 seconds, cluster DNS returns the addresses of the deleted pods.
            if "did not confirm that it is uninitialized" not in str(error):
                raise
            return False
        return True

    wait_for("the peers to confirm", initialize)


def check_founder_waits(release: Release, reason: str) -> None:
    """Waits until the first pod logs `reason`, and checks that no pod has a cluster."""
    before = claim(release)
    for pod in release.pods():
        release.wait_until_listening(pod)
    wait_for(
        f"the founder to log {reason!r}",
        lambda: reason in release.namespace.kubectl("logs", "tenure-0"),
    )
    for pod in release.pods():
        check(not release.seal_status(pod)["initialized"], f"{pod} founded a second cluster")
    check(claim(release) == before, "the claim changed")
