"""The modules of `#cloud-config` in an instance, and the programs of the base image that users' files assume."""

import pytest
import yaml
from ec2_lab import poll

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl other"
TEMPLATE = """## template: jinja
#cloud-config
hostname: web-{{ v1.instance_id }}
fqdn: web.shop.example
groups: [{auditors: [clerk]}]
users:
  - default
  - name: clerk
    gecos: A Clerk
    groups: staff, shop
    shell: /bin/bash
    sudo: ALL=(ALL) NOPASSWD:/usr/bin/id
    plain_text_passwd: open sesame
    lock_passwd: false
    ssh_authorized_keys: ["{{ v1.public_ssh_keys[0] }}"]
runcmd:
  - echo {{ v1.region }} {{ ds.meta_data.local_ipv4 }} {{ ds.meta_data.placement.availability_zone }} >/data/facts
"""
CONFIG = f"""
ssh_authorized_keys: [{KEY}]
ssh_pwauth: false
timezone: Asia/Tokyo
fs_setup: [{{device: /dev/xvdf, filesystem: ext4, label: data}}]
mounts: [[xvdf, /data]]
bootcmd:
  - [cloud-init-per, instance, first, sh, -c, echo first >>/var/tmp/boots]
write_files:
  - {{path: /var/lib/cloud/scripts/per-boot/count, permissions: '0755', content: "#!/bin/sh\\necho boot >>/var/tmp/boots"}}
  - {{path: /etc/cron.d/job, content: "* * * * * clerk echo $AWS_REGION >/var/tmp/job\\n"}}
ntp: {{enabled: true}}
"""
STATUS = "status: done\nextended_status: degraded done\nwarning: ignoring the unsupported #cloud-config key ntp\n"


@pytest.fixture(scope="module")
def instance(lab):
    volume = {"DeviceName": "/dev/sdf", "Ebs": {"VolumeSize": 1, "DeleteOnTermination": True}}
    archive = "#cloud-config-archive\n" + yaml.safe_dump([TEMPLATE, {"type": "text/cloud-config", "content": CONFIG}])
    launched = lab.launch(UserData=archive, BlockDeviceMappings=[volume])
    # `ssh_pwauth` restarts sshd, which may refuse a connection meanwhile.
    launched.wait_for_console("user data: f")
    return launched


def test_a_key_without_a_module_is_reported(instance):
    status = instance.ssh("cloud-init status --wait")
    assert (status.stdout, status.returncode) == (STATUS, 2), instance.console()
    log = instance.run("cat /var/log/cloud-init-output.log")
    assert "key ntp" in log and log.endswith("user data: finished with warnings") and "sesame" not in log


def test_a_template_names_the_host_and_writes_to_a_new_file_system(session, instance):
    assert instance.run("hostname; hostname -f; date +%Z").split() == [f"web-{instance.id}", "web.shop.example", "JST"]
    assert instance.run("cat /data/facts").split() == [session.region_name, instance.private_address, instance.zone]
    assert instance.sudo("mountpoint -q /data; blkid -o value -s LABEL /dev/xvdf") == "data"


def test_users_get_their_groups_keys_and_rules(instance):
    assert set(instance.run("id -Gn clerk").split()) == {"clerk", "staff", "shop", "auditors"}
    assert instance.run("getent passwd clerk").endswith(":A Clerk:/home/clerk:/bin/bash")
    assert instance.sudo("passwd --status clerk").split()[1] == "P"
    key_pair = instance.run("cat /etc/breakwater/public-key")
    assert instance.sudo("cat ~clerk/.ssh/authorized_keys; stat -c '%U %a' ~clerk/.ssh/*") == f"{key_pair}\nclerk 600"
    assert instance.sudo("cat ~ec2-user/.ssh/authorized_keys").splitlines() == [key_pair, KEY]
    assert instance.run("sudo -u clerk sudo -n id -un") == "root"
    assert instance.ssh("sudo -u clerk sudo -n true").returncode == 1
    assert "passwordauthentication no" in instance.sudo("sshd -T")


def test_the_image_has_cron_syslog_logrotate_jq_and_git(instance):
    assert instance.run("echo '{\"a\": 1}' | jq .a; git init -q repository; git -C repository status --short") == "1"
    assert instance.run("echo '@daily true' | crontab -; crontab -l") == "@daily true"
    assert instance.sudo("service crond restart; chkconfig crond off; systemctl is-enabled cron || true") == "disabled"
    assert instance.sudo("chkconfig crond on; systemctl is-enabled cron; systemctl is-active crond") == "enabled\nactive"
    instance.run("logger before the rotation")
    poll("the message", lambda: "before the rotation" in instance.run("cat /var/log/messages"))
    instance.sudo("systemctl start logrotate; logrotate --force /etc/logrotate.conf; logger after the rotation")
    poll("the next message", lambda: "after the rotation" in instance.ssh("cat /var/log/messages").stdout)
    assert "before the rotation" in instance.run("cat /var/log/messages.1")
    assert instance.run("systemctl is-system-running; systemctl is-active logrotate.timer") == "running\nactive"


@pytest.mark.long
def test_a_cron_job_runs_with_the_regions_variables(session, instance):
    poll("the job", lambda: instance.ssh("cat /var/tmp/job").stdout == f"{session.region_name}\n", 300)


def test_a_reboot_keeps_the_name_and_the_mount_and_repeats_only_boot_scripts(lab, instance):
    lab.ec2.reboot_instances(InstanceIds=[instance.id])
    poll("the reboot", lambda: instance.ssh("cat /var/tmp/boots").stdout == "first\nboot\nboot\n")
    assert instance.run("hostname; wc -l </data/facts").split() == [f"web-{instance.id}", "1"]


@pytest.mark.long
def test_certificates_a_locale_passwords_and_the_power_state_are_applied(lab, instance):
    request = "openssl req -x509 -newkey ed25519 -nodes -keyout /dev/null -subj /CN=shop"
    certificate = instance.run(request)
    host_key = instance.run("ssh-keygen -q -t ed25519 -N '' -f host; cat host")
    config = {
        "ca_certs": {"trusted": [certificate]},
        "locale": "de_DE.UTF-8",
        "user": "ops",
        "chpasswd": {"expire": False, "users": [{"name": "ops", "password": "open sesame", "type": "text"}]},
        "ssh_keys": {"ed25519_private": host_key, "ed25519_public": instance.run("cat host.pub")},
        "bootcmd": ["echo boot >>/var/tmp/boots"],
        "power_state": {"mode": "reboot"},
    }
    other = lab.launch(UserData="#cloud-config\n" + yaml.safe_dump(config))
    poll("the reboot", lambda: other.ssh("cat /var/tmp/boots").stdout == "boot\nboot\n", 600)
    assert "failed" not in other.run("cloud-init status --wait; cat /var/log/cloud-init-output.log")
    assert other.run("openssl verify", stdin=certificate) == "stdin: OK"
    assert other.run(". /etc/default/locale; LC_ALL=$LANG locale decimal_point") == ","
    assert other.sudo("passwd --status ops; cmp ~ops/.ssh/authorized_keys /etc/breakwater/public-key").split()[1] == "P"
    assert other.run("ssh-keyscan -t ed25519 localhost").split()[2] == instance.run("cat host.pub").split()[1]
