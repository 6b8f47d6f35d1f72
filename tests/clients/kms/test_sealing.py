"""The root key of the kms-nodes: sealed, unsealed by operators with their shares or by a PKCS#11 token; and what the region does
while no kms-node is there."""

import os
import pathlib
import shutil
import subprocess

import pytest
from own_region import BREAKWATER, OwnRegion, all_keys, create, load, wait_for

SOFTHSM = pathlib.Path("/usr/lib/softhsm/libsofthsm2.so")
KMS = [f"kms-node-{zone}1" for zone in "abc"]


@pytest.fixture
def region():
    region = OwnRegion()
    yield region
    region.remove()


def files(region, name):
    return [region.root / region.name / "hosts" / host / "identity" / name for host in KMS]


def unseal(region, shares):
    """What the command says, and its exit code."""
    environment = {**os.environ, "BREAKWATER_NAME": region.name, "BREAKWATER_ROOT": str(region.root)}
    words, given = [BREAKWATER, "kms", "unseal"], "\n".join(shares) + "\n"
    done = subprocess.run(words, input=given, env=environment, capture_output=True, text=True, timeout=60, check=False)
    return done.returncode, done.stdout + done.stderr


def why(region, host):
    return region.status()[host].get("reason") or ""


def begin(region, *words):
    """Starts the region without waiting for it."""
    environment = {**os.environ, **region.environment, "BREAKWATER_NAME": region.name, "BREAKWATER_ROOT": str(region.root),
                   "BREAKWATER_NODE_SETTINGS": region.settings, "AWS_CONFIG_FILE": str(region.directory / "config"),
                   "AWS_SHARED_CREDENTIALS_FILE": str(region.directory / "credentials")}
    return subprocess.Popen([BREAKWATER, *words], env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


@pytest.mark.smoke("breakwater kms")
def test_a_sealed_region_starts_when_enough_operators_give_their_shares(region):
    region.up()
    client = region.dynamodb()
    create(client, "orders")
    load(client, "orders", ["a", "b"])
    told = region.run("kms", "seal", "--shares", "5", "--threshold", "3").splitlines()
    shares = [line for line in told if line.startswith("share1-")]
    assert len(shares) == 5 and not any(path.exists() for path in files(region, "root.unseal-key"))
    # Another kms-node gives the root key to one that starts alone.
    region.chaos("restart", KMS[0])
    wait_for("a kms-node that was restarted", lambda: region.status()[KMS[0]]["ready"])

    region.down()
    up = begin(region, "up")
    # Shares go to the first one that answers.
    wait_for("sealed kms-nodes", lambda: all("is sealed" in why(region, node) for node in KMS))
    wait_for("the reason", lambda: "opens the keys of its stores" in why(region, "control-node-a1"))
    code, told = unseal(region, [shares[4], shares[4].upper(), shares[1][:-1], shares[0]])
    assert code == 1 and "typed wrongly" in told
    code, told = unseal(region, [shares[0]])
    assert code == 1 and "1 more shares" in told
    code, told = unseal(region, [f"  {shares[2]}\r"])
    assert code == 0, told
    assert up.wait(timeout=90) == 0, up.stdout.read()
    assert all_keys(region.dynamodb(), "orders") == {"a", "b"}
    assert unseal(region, shares)[0] == 1


def test_without_kms_nodes_running_ones_go_on_and_one_that_starts_says_what_it_waits_for(region):
    region.up()
    client = region.dynamodb(data_nodes_only=True)
    create(client, "orders")
    for host in KMS:
        region.chaos("kill", host)
    load(client, "orders", ["a"])
    region.chaos("restart", "dynamo-node-b1")
    wait_for("the reason", lambda: "opens the keys of its stores" in why(region, "dynamo-node-b1"))
    load(client, "orders", ["b"])
    region.chaos("start", KMS[2])
    wait_for("the data node", lambda: region.status()["dynamo-node-b1"]["ready"])
    assert all_keys(client, "orders") == {"a", "b"}


@pytest.mark.skipif(not SOFTHSM.exists(), reason="SoftHSM2 isn't installed")
def test_a_token_unseals_the_root_key_without_operators(region):
    tokens = region.directory / "tokens"
    tokens.mkdir()
    conf, pin = region.directory / "softhsm2.conf", region.directory / "pin"
    conf.write_text(f"directories.tokendir = {tokens}\n")
    pin.write_text("9876\n")
    region.environment = {"SOFTHSM2_CONF": str(conf)}
    subprocess.run(
        ["softhsm2-util", "--init-token", "--free", "--label", "kms", "--so-pin", "1234", "--pin", "9876"],
        env={**os.environ, **region.environment}, check=True, capture_output=True)
    region.settings = "; ".join(
        f'kms-node: pkcs11_{name} = "{value}"' for name, value in (("module", SOFTHSM), ("token", "kms"), ("pin_file", pin)))
    region.up()
    region.run("kms", "seal", "--token")
    assert not any(path.exists() for path in files(region, "root.unseal-key") + files(region, "root.key.sealed"))
    region.down()
    region.up()
    # Without the token nothing opens.
    region.down()
    shutil.rmtree(tokens)
    up = begin(region, "up")
    wait_for("the reason", lambda: "its own token can't unseal it" in why(region, KMS[0]))
    up.terminate()
    up.wait(timeout=30)
