"""Managed instances for tests of Systems Manager and Inspector, and a package repository inside one of them.

The fixture `fleet` of conftest.py is a module's `Fleet` in the shared region: `fleet.output(fleet.launch(), "id -un")`.
"""

import hashlib
import json
import shlex
from collections.abc import Sequence
from typing import Any

from ec2_lab import Instance, Lab, poll
from identities import ONCE, name, policy
from own_region import retried

CORE_POLICY = "arn:aws:iam::aws:policy/AmazonSSMManagedInstanceCore"
FINAL_STATUSES = ("Success", "Failed", "TimedOut", "Cancelled")


class Fleet:
    """A `Lab` whose instances have a role that lets Systems Manager manage them. `role` is that role's name."""

    def __init__(self, session: Any) -> None:
        self.session = session
        self.ssm, self.iam = session.client("ssm", config=ONCE), session.client("iam", config=ONCE)
        self.lab = Lab(session.client("ec2", config=ONCE))
        self.role = self.profile = self.create_role("ec2.amazonaws.com").rsplit("/", 1)[1]
        self.iam.attach_role_policy(RoleName=self.role, PolicyArn=CORE_POLICY)
        self.lab.defer(self.iam.detach_role_policy, RoleName=self.role, PolicyArn=CORE_POLICY)
        self.iam.create_instance_profile(InstanceProfileName=self.profile)
        self.lab.defer(self.iam.delete_instance_profile, InstanceProfileName=self.profile)
        membership = {"InstanceProfileName": self.profile, "RoleName": self.role}
        self.iam.add_role_to_instance_profile(**membership)
        self.lab.defer(self.iam.remove_role_from_instance_profile, **membership)

    def __enter__(self) -> "Fleet":
        return self

    def __exit__(self, *_: object) -> None:
        self.lab.close()

    def create_role(self, service: str, *statements: dict[str, Any]) -> str:
        """Creates a role that trusts a service, with these statements as its policy, and returns its ARN."""
        trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": service}})
        role = self.iam.create_role(RoleName=name("role"), AssumeRolePolicyDocument=trust)["Role"]
        self.lab.defer(self.iam.delete_role, RoleName=role["RoleName"])
        if statements:
            self.grant(role["RoleName"], *statements)
        return role["Arn"]

    def grant(self, role_name: str, *statements: dict[str, Any]) -> None:
        inline = {"RoleName": role_name, "PolicyName": name("policy")}
        self.iam.put_role_policy(**inline, PolicyDocument=policy(*statements))
        self.lab.defer(self.iam.delete_role_policy, **inline)

    def launch_many(self, count: int, tags: dict[str, str] | None = None, **members: Any) -> list[Instance]:
        """Launches instances with these members of RunInstances, and waits until their agents are online."""
        if tags:
            tag_list = [{"Key": key, "Value": value} for key, value in tags.items()]
            members["TagSpecifications"] = [{"ResourceType": "instance", "Tags": tag_list}]
        instances = self.lab.run_instances(count, IamInstanceProfile={"Name": self.profile}, **members)
        return [self.wait_until_online(instance) for instance in instances]

    def launch(self, tags: dict[str, str] | None = None, **members: Any) -> Instance:
        return self.launch_many(1, tags, **members)[0]

    def ping_status(self, node_id: str) -> str | None:
        filters = [{"Key": "InstanceIds", "Values": [node_id]}]
        nodes = retried(lambda: self.ssm.describe_instance_information(Filters=filters))["InstanceInformationList"]
        return nodes[0]["PingStatus"] if nodes else None

    def wait_until_online(self, instance: Instance) -> Instance:
        instance.wait_for_state("running")
        poll(f"the agent of {instance.id}", lambda: self.ping_status(instance.id) == "Online")
        return instance

    def send(self, instance: Instance, script: str, **members: Any) -> str:
        """Sends a script to one instance, and returns the command's id."""
        request = {"InstanceIds": [instance.id], "DocumentName": "AWS-RunShellScript", "Parameters": {"commands": [script]}}
        return self.ssm.send_command(**{**request, **members})["Command"]["CommandId"]

    def wait_for_command(self, command_id: str) -> dict[str, Any]:
        """Returns the command, as ListCommands has it, once it has ended."""

        def ended() -> dict[str, Any] | None:
            command = retried(lambda: self.ssm.list_commands(CommandId=command_id))["Commands"][0]
            return command if command["Status"] in FINAL_STATUSES else None

        return poll(f"the end of command {command_id}", ended)

    def run(self, instance: Instance, script: str, **members: Any) -> dict[str, Any]:
        """Runs a script, which may fail, and returns the response of GetCommandInvocation."""
        command_id = self.send(instance, script, **members)
        self.wait_for_command(command_id)
        return self.ssm.get_command_invocation(CommandId=command_id, InstanceId=instance.id)

    def output(self, instance: Instance, script: str) -> str:
        """Runs a script, which must succeed, and returns its stripped output."""
        invocation = self.run(instance, script)
        assert invocation["Status"] == "Success", invocation
        return invocation["StandardOutputContent"].strip()


# It runs in the instance. It builds the package that its input describes, and indexes the suite again.
PUBLISH = """
import email.utils, gzip, hashlib, json, pathlib, subprocess, sys, tempfile

def listed(path):
    return hashlib.sha256(path.read_bytes()).hexdigest(), path.stat().st_size

package, root = json.load(sys.stdin), pathlib.Path("/srv/repository")
pool, suite = root / "pool" / package["suite"], root / "dists" / package["suite"]
architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
index = suite / f"main/binary-{architecture}/Packages"
for directory in pool, index.parent:
    directory.mkdir(parents=True, exist_ok=True)
with tempfile.TemporaryDirectory() as tree:
    pathlib.Path(tree).chmod(0o755)
    for name, text in package["files"].items():
        path = pathlib.Path(tree, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(gzip.compress(text.encode()) if name.endswith(".gz") else text.encode())
        path.chmod(0o755 if text.startswith("#!") else 0o644)
    deb = pool / package["file_name"]
    subprocess.run(["dpkg-deb", "-Zgzip", "--build", tree, deb], check=True, stdout=subprocess.DEVNULL)
with index.open("a") as out:
    out.write(package["files"]["DEBIAN/control"])
    out.write(f"Filename: {deb.relative_to(root)}\\n" + "SHA256: %s\\nSize: %d\\n\\n" % listed(deb))
label = "Debian-Security" if package["suite"].endswith("-security") else "Debian"
(suite / "Release").write_text(
    f"Origin: Debian\\nLabel: {label}\\nSuite: {package['suite']}\\nCodename: {package['suite']}\\n"
    f"Date: {email.utils.formatdate(usegmt=True)}\\nArchitectures: {architecture}\\nComponents: main\\n"
    + "SHA256:\\n %s %d " % listed(index) + f"{index.relative_to(suite)}\\n"
)
sources = [f"deb [trusted=yes] file:{root} {one.name} main\\n" for one in sorted(suite.parent.iterdir())]
pathlib.Path("/etc/apt/sources.list").write_text("".join(sources))
"""


class Repository:
    """An apt repository inside an instance, which becomes its only package source. It is set up by ssh."""

    def __init__(self, instance: Instance) -> None:
        self.instance = instance
        self.changelogs: dict[str, str] = {}
        instance.sudo("rm -rf /etc/apt/sources.list.d/* /var/lib/apt/lists/*; : >/etc/apt/sources.list")

    def publish(
        self,
        package: str,
        version: str,
        is_security: bool = False,
        fixes: Sequence[str] = (),
        postinst: str | None = None,
        **fields: str,
    ) -> None:
        """Publishes the next version. `fixes` are CVE ids for its changelog; `fields` are as `Priority="required"`."""
        suite, source = "bookworm-security" if is_security else "bookworm", fields.get("Source", package)
        changes = "".join(f"  * Fix a buffer overflow. ({vulnerability})\n" for vulnerability in fixes) or "  * New version.\n"
        maintainer = "Breakwater tests <tests@example.invalid>"
        entry = f"{source} ({version}) {suite}; urgency=high\n\n{changes}\n -- {maintainer}  Thu, 01 Jan 2026 00:00:00 +0000\n\n"
        self.changelogs[package] = entry + self.changelogs.get(package, "")
        control = {"Package": package, "Version": version, "Architecture": "all", "Maintainer": maintainer}
        control |= {"Section": "utils", "Priority": "optional", "Description": "a package for tests", **fields}
        files = {
            "DEBIAN/control": "".join(f"{field}: {value}\n" for field, value in control.items()),
            f"usr/share/doc/{package}/changelog.Debian.gz": self.changelogs[package],
        }
        if postinst:
            files["DEBIAN/postinst"] = f"#!/bin/sh\n{postinst}\n"
        file_name = f"{package}_{hashlib.sha256(version.encode()).hexdigest()[:8]}_all.deb"
        description = json.dumps({"suite": suite, "file_name": file_name, "files": files})
        self.instance.sudo(f"python3 -c {shlex.quote(PUBLISH)}", description)

    def install(self, *packages: str) -> None:
        """Each is a name, or `name=version`."""
        apt_get = "apt-get -qq -y -o DPkg::Lock::Timeout=60"
        self.instance.sudo(f"{apt_get} update; {apt_get} install --allow-downgrades {shlex.join(packages)}")

    def installed_version(self, package: str) -> str:
        return self.instance.run(f"dpkg-query -W -f '${{Version}}' {shlex.quote(package)}")
