"""A pod's annotation fixes the version of its volumes."""

import os
import subprocess
import uuid

import pytest

from harness import file_dataset, wait_for
from pod_world import Pod, pod_world
from test_authorize import CODE, PATIENCE_S, is_refused, refusal
from test_cluster import write
from test_masters import api  # noqa: F401

pytestmark = pytest.mark.cluster


@pytest.fixture(scope="module")
def world(api):  # noqa: F811
    with pod_world(api) as made:
        yield made


def create(world, name, extra=""):
    write(world.folder / f"{name}/a", b"a")
    world.tell(name, file_dataset(world.folder / name, name, "  sync: {interval: 1s}\n  retention: {versions: 1}\n" + extra))
    world.wait_ready(name)


def tags(world, name, **request):
    reply = world.at_node("Tags", world.asks.TagsRequest(dataset={"namespace": "vision", "name": name}, **request))
    return {tag.name: tag for tag in reply.tags}


def test_the_pods_of_a_job_get_one_version_and_keep_it(world):
    def pod(tag):
        return Pod(world, {"dataset": "set"}, {"larder.dev/tag": tag} if tag else None)

    create(world, "set", "  automaticTags: {limit: 2, ttl: 1h}\n")
    first, follower = pod("job"), pod("")
    assert os.listdir(first.publish()) == os.listdir(follower.publish()) == ["a"]
    write(world.folder / "set/b", b"b")
    wait_for("the next version", (follower.path / "b").exists, PATIENCE_S)
    assert os.listdir(first.path) == os.listdir(pod("job").publish()) == ["a"]
    assert sorted(os.listdir(pod("next-job").publish())) == ["a", "b"]
    assert tags(world, "set")["job"].expires_ns > 0
    assert "reached its limit of 2" in refusal(pod("third").publish)[1]
    assert is_refused(refusal(pod("v1").publish), CODE.INVALID_ARGUMENT, "cannot be a tag")

    world.at_node("Tags", world.asks.TagsRequest(dataset={"namespace": "vision", "name": "set"}, action="SET", name="job", force=True))
    assert sorted(os.listdir(pod("job").publish())) == ["a", "b"]
    world.start_driver()
    subprocess.run(["umount", first.path], check=True)
    assert os.listdir(first.publish()) == ["a"]


def test_a_pinned_pod_keeps_its_version_without_a_tag(world):
    def pod(pin):
        return Pod(world, {"dataset": "pins"}, {"larder.dev/pin": pin})

    create(world, "pins")
    pinned, follower = pod("true"), pod("false")
    assert os.listdir(pinned.publish()) == os.listdir(follower.publish()) == ["a"]
    for name in "bc":
        write(world.folder / "pins" / name, b"new")
        wait_for("the next version", (follower.path / name).exists, PATIENCE_S)
    world.start_driver()
    subprocess.run(["umount", pinned.path], check=True)
    assert os.listdir(pinned.publish()) == ["a"] and not tags(world, "pins")
    assert is_refused(refusal(pod("yes").publish), CODE.INVALID_ARGUMENT, "larder.dev/pin")


def test_the_pods_of_a_job_share_a_pin(world):
    def rank(job):
        one = Pod(world, {"dataset": "ranks"})
        owner = {"apiVersion": "batch/v1", "kind": "Job", "name": "train", "uid": job, "controller": True}
        world.kube.ask("PATCH", f"/api/v1/namespaces/vision/pods/{one.name}", {"metadata": {"ownerReferences": [owner]}})
        return sorted(os.listdir(one.publish()))

    first, second = str(uuid.uuid4()), str(uuid.uuid4())
    create(world, "ranks", "  volume: {pin: true}\n")
    follower = Pod(world, {"dataset": "ranks"}, {"larder.dev/pin": "false"}).publish()
    assert rank(first) == ["a"]
    write(world.folder / "ranks/b", b"b")
    wait_for("the next version", (follower / "b").exists, PATIENCE_S)
    assert rank(first) == ["a"] and rank(second) == ["a", "b"]
    assert set(tags(world, "ranks")) == {f"pin-job-{first}", f"pin-job-{second}"}


def test_each_namespace_has_its_own_automatic_tags(world):
    def publish(account, tag):
        return Pod(world, {"dataset": "vision/shared"}, {"larder.dev/tag": tag}, account).publish

    create(world, "shared", "  automaticTags: {limit: 2, ttl: 1h}\n")
    world.grant("shared", "other")
    for account, prefix in ("other/one", "guest"), ("vision/one", "own"):
        for number in range(2):
            publish(account, f"{prefix}-{number}")()
        assert "reached its limit of 2" in refusal(publish(account, f"{prefix}-2"))[1]
    publish("other/one", "own-0")()
    assert {name: tag.guest for name, tag in tags(world, "shared").items()} == {
        "guest-0": "other", "guest-1": "other", "own-0": "", "own-1": ""}


def test_a_pod_never_gets_another_version_in_place_of_its_tag(world):
    create(world, "plain")
    pod = Pod(world, {"dataset": "plain"}, {"larder.dev/tag": "prod"})
    assert is_refused(refusal(pod.publish), CODE.NOT_FOUND, "vision/plain has no tag prod")
    assert os.listdir(Pod(world, {"dataset": "plain"}, {"larder.dev/tag": "prod", "tag.larder.dev/plain": ""}).publish()) == ["a"]
    world.at_node("Tags", world.asks.TagsRequest(dataset={"namespace": "vision", "name": "plain"}, action="SET", name="prod"))
    assert os.listdir(pod.publish()) == ["a"]

    write(world.folder / "elsewhere/c", b"c")
    world.tell("plain", file_dataset(world.folder / "elsewhere", "plain"))
    wait_for("the new sources", lambda: tags(world, "plain")["prod"].invalid, PATIENCE_S)
    assert "the tag prod of vision/plain is invalid" in refusal(Pod(world, {"dataset": "plain"}, {"larder.dev/tag": "prod"}).publish)[1]
    assert (pod.path / "a").read_text() == "a"


def test_a_writable_volume_ignores_the_general_annotation(world):
    world.tell("scratch", "apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: scratch}\nspec: {write: {mode: Scratch}}\n")
    world.wait_ready("scratch")
    (Pod(world, {"dataset": "scratch"}, {"larder.dev/tag": "job"}).publish() / "file").write_text("written")
    assert "has no versions" in refusal(Pod(world, {"dataset": "scratch"}, {"tag.larder.dev/scratch": "job"}).publish)[1]
