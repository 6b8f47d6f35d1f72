"""What Elastic Beanstalk's platforms do with a bundle: hooks, extensions, secrets, dependencies and failures."""

import json
import os
import pathlib
import shutil
import socket
import ssl
import subprocess

import pytest
from beanstalk_lab import COMMAND, LAUNCH, PROPERTIES, PYTHON, SINGLE_INSTANCE, BeanstalkLab, get, python_files, request_id
from derived.account import Account
from ec2_lab import Instance, Lab, poll
from identities import allow, name, policy
from own_region import OwnRegion

pytestmark = [
    pytest.mark.long,
    pytest.mark.slow,
    pytest.mark.uses("acm", "ec2", "elasticloadbalancing", "logs", "s3", "secretsmanager", "ssm"),
]
needs_micromamba = pytest.mark.skipif(not shutil.which("micromamba"), reason="other versions come from conda-forge")

NODEJS = "64bit Debian 12 v4.0.0 running Node.js 18"
SECRETS = "aws:elasticbeanstalk:application:environmentsecrets"
BALANCER = "aws:elbv2:loadbalancer"
PROXY = "aws:elasticbeanstalk:environment:proxy"
LOGS = "aws:elasticbeanstalk:cloudwatch:logs"
STATIC_FILES = "aws:elasticbeanstalk:environment:proxy:staticfiles"

EXTENSION = """
groups:
  shop:
users:
  clerk: {groups: [shop]}
packages:
  yum: {tree: []}
files:
  /etc/shop.conf: {content: "open", mode: "000640", owner: clerk}
commands:
  first: {command: "echo commands >/var/tmp/order"}
container_commands:
  a_leader: {command: 'echo "container $PWD $EXTRA" >>/var/tmp/order', leader_only: true, env: {EXTRA: extra}}
  b_skipped: {command: "echo skipped >>/var/tmp/order", test: "false"}
  c_ignored: {command: "false", ignoreErrors: true}
"""


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def logins(own_account):
    with Lab(own_account.client("ec2")) as lab:
        yield lab


@pytest.fixture(scope="module")
def lab(own_account, logins):
    lab = BeanstalkLab(own_account.client)
    yield lab
    lab.close()


@pytest.fixture(scope="module")
def environment(lab, logins):
    return lab.create(python_files("first"), SINGLE_INSTANCE | {LAUNCH: {"EC2KeyName": logins.key_name}})


@pytest.fixture(scope="module")
def instance(environment, logins):
    return Instance(logins, *environment.instance_ids()).wait_for_ssh()


def deploy(environment, files, options=None):
    """Returns the errors as one text."""
    return "\n".join(environment.update(options, VersionLabel=environment.lab.version(files)))


def hooks(folder):
    """From Windows: with CRLF, and without an execute bit."""
    script = '#!/bin/bash\r\necho "{} $PWD" >>/var/tmp/order\r\n'
    stages = ("prebuild", "predeploy", "postdeploy")
    return {f".platform/{folder}/{stage}/01.sh": script.format(f"{folder}/{stage}") for stage in stages}


def test_extensions_and_hooks_run_in_aws_order(environment, instance):
    files = {".ebextensions/shop.config": EXTENSION, "Buildfile": "make: id -un >built-by"}
    assert deploy(environment, python_files("hooks") | files | hooks("hooks") | hooks("confighooks")) == ""
    assert instance.run("cat /var/tmp/order").splitlines() == [
        "commands",
        "hooks/prebuild /var/app/staging",
        "container /var/app/staging extra",
        "hooks/predeploy /var/app/staging",
        "hooks/postdeploy /var/app/current",
    ]
    facts = "stat -c '%U %a' /etc/shop.conf; id -Gn clerk; cat /var/app/current/built-by; command -v tree"
    assert instance.run(facts).splitlines() == ["clerk 640", "clerk shop", "webapp", "/usr/bin/tree"]
    assert environment.update({PROPERTIES: {"COLOR": "blue"}}) == []
    steps = [line.split()[0] for line in instance.run("cat /var/tmp/order").splitlines()]
    assert steps == ["commands", "confighooks/prebuild", "confighooks/predeploy", "confighooks/postdeploy"]
    assert instance.sudo("/opt/elasticbeanstalk/bin/get-config environment -k COLOR") == "blue"


def test_a_bundle_from_windows_has_processes_static_files_and_nginx_rules(environment, instance):
    files = {
        "Procfile": "web: gunicorn --bind :$PORT application\r\nclock: echo 100% $PORT; sleep 9999\r\n".encode("utf-16"),
        "public\\site.css": "body {}",
        "public-old\\site.css": "private",
        "__MACOSX/._application.py": "junk",
        ".platform/nginx/conf.d/elasticbeanstalk/tea.conf": "location /tea { return 418; }",
    }
    assert deploy(environment, python_files("windows") | files, {STATIC_FILES: {"/static": "public"}}) == ""
    assert get(environment.address, "/static/site.css") == (200, b"body {}")
    assert environment.response("/static-old/site.css")["version"] == "windows"
    assert get(environment.address, "/tea")[0] == 418
    # nginx buffers a body of this size in a file.
    assert instance.run("head -c 30000 /dev/zero | curl -so /dev/null -w '%{http_code}' --data-binary @- localhost") == "200"
    assert instance.sudo("cat /var/log/clock.stdout.log") == "100% 8100"
    assert deploy(environment, python_files("plain")) == ""
    assert environment.response("/tea")["version"] == "plain"
    assert instance.ssh("systemctl is-active clock").stdout == "inactive\n"


def test_secrets_need_a_permission_stay_text_and_stay_out_of_events(lab, environment, instance):
    value = "a \"b\" 'c' $HOME `id` %i \\n\nsecond line é"
    secrets, ssm, parameter = lab.client_of("secretsmanager"), lab.client_of("ssm"), f"/{name('token')}"
    secret_arn = secrets.create_secret(Name=name("login"), SecretString=json.dumps({"password": value}))["ARN"]
    ssm.put_parameter(Name=parameter, Value="token-value", Type="SecureString")
    parameter_arn = ssm.get_parameter(Name=parameter)["Parameter"]["ARN"]
    options = {SECRETS: {"PASSWORD": f"{secret_arn}:password", "TOKEN": parameter_arn}, PROPERTIES: {"KEY": "key-value"}}
    assert f"needs secretsmanager:GetSecretValue on {secret_arn}" in "\n".join(environment.update(options))
    grant = {"Effect": "Allow", "Action": ["secretsmanager:GetSecretValue", "ssm:GetParameter"], "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": [grant]})
    lab.client_of("iam").put_role_policy(RoleName=lab.profile, PolicyName="secrets", PolicyDocument=document)
    poll("the permission", lambda: environment.update(options) == [])
    variables = environment.response()["variables"]
    assert (variables["PASSWORD"], variables["TOKEN"], variables["USER"]) == (value, "token-value", "webapp")
    assert variables["AWS_ENDPOINT_URL"].startswith("https://169.254.")
    assert instance.ssh("grep -rl 'token-valu[e]' /opt/elasticbeanstalk /etc/systemd /var/log /proc/*/cmdline").stdout == ""

    errors = deploy(
        environment, {"application.py": "import os\nraise SystemError([os.environ[n] for n in ('PASSWORD', 'TOKEN', 'KEY')])"}
    )
    assert "SystemError: ['****', '****', '****']" in errors

    ssm.put_parameter(Name=parameter, Value="next-value", Type="SecureString", Overwrite=True)
    assert environment.wait(request_id(lab.client.restart_app_server(EnvironmentId=environment.id))) == []
    assert environment.response()["variables"]["TOKEN"] == "next-value"
    removed = [{"Namespace": SECRETS, "OptionName": variable} for variable in options[SECRETS]]
    assert environment.update(OptionsToRemove=removed) == []


def test_only_root_gets_the_assignment(instance):
    token = "$(curl -sX PUT -H 'x-aws-ec2-metadata-token-ttl-seconds: 60' 169.254.169.254/latest/api/token)"
    assert instance.run(
        f'curl -sd {{}} -H "x-aws-ec2-metadata-token: {token}" 169.254.169.254/latest/elasticbeanstalk'
    ).startswith("403")


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({".platform/hooks/predeploy/a": "echo no migration; exit 4"}, ["predeploy/a failed", "status 4", "no migration"]),
        ({".platform/hooks/prebuild/a": "echo waiting; sleep 4242 & sleep 4242"}, ["timed out", "waiting"]),
        ({".ebextensions/a.config": "container_commands: {migrate: {command: 'echo no table; false'}}"}, ["migrate", "no table"]),
        ({".platform/nginx/conf.d/a.conf": "nonsense;"}, ['unknown directive "nonsense"']),
        ({"requirements.txt": "flask=3"}, ["Installing requirements.txt failed", "Invalid requirement"]),
        ({"Procfile": "web: true\nssh: true"}, ["already has a service named ssh"]),
    ],
)
def test_a_failure_before_the_flip_leaves_the_application_running(environment, instance, files, expected):
    process = instance.run("systemctl show --property=MainPID web")
    errors = deploy(environment, python_files("broken") | files, {COMMAND: {"Timeout": 5 if "timed out" in expected else 600}})
    assert all(text in errors for text in expected), errors
    assert instance.run("systemctl show --property=MainPID web") == process
    assert environment.response()["version"] != "broken"
    assert instance.ssh("pgrep -fx 'sleep 4242'").stdout == ""


def test_requirements_are_installed_only_when_they_change(environment, instance):
    def version(label):
        return {"application.py": "import flask\n" + python_files(label)["application.py"], "requirements.txt": "flask\r\n"}

    count = "grep -c 'Installing requirements.txt$' /var/log/eb-engine.log"
    assert deploy(environment, version("one")) == ""
    installations = instance.sudo(count)
    assert deploy(environment, version("two")) == ""
    assert environment.response()["version"] == "two" and instance.sudo(count) == installations
    assert instance.run("source /var/app/venv/*/bin/activate && pip show flask | head -1") == "Name: Flask"


def test_reboots_and_a_killed_engine_lose_nothing(environment, instance):
    hook = "[ -e /var/tmp/rebooted ] || { touch /var/tmp/rebooted; reboot; sleep 999; }"
    assert deploy(environment, python_files("rebooted") | {".platform/hooks/predeploy/a": hook}) == ""
    assert environment.response()["version"] == "rebooted"
    instance.wait_for_ssh().sudo("systemctl kill --signal=KILL eb-engine; systemctl stop web")
    environment.wait_for_health("Degraded", "Severe")
    boot = instance.run("cat /proc/sys/kernel/random/boot_id")
    instance.ec2.reboot_instances(InstanceIds=[instance.id])
    poll("the reboot", lambda: instance.ssh("cat /proc/sys/kernel/random/boot_id").stdout.strip() not in ("", boot))
    assert environment.response()["version"] == "rebooted"


def test_cron_jobs_of_an_extension_run(environment, instance):
    job = "* * * * * root source /var/app/venv/*/bin/activate && command -v python >/var/tmp/{}\n"
    files = {f"/etc/cron.d/{name}": {"mode": "000644", "content": job.format(name)} for name in ("job", "shop.cron")}
    extension = {"files": files, "commands": {"reload": {"command": "service crond restart"}}}
    assert deploy(environment, python_files("cron") | {".ebextensions/cron.config": json.dumps(extension)}) == ""
    poll("the jobs", lambda: instance.ssh("cat /var/tmp/job /var/tmp/shop.cron").stdout.count("/var/app/venv") == 2, 300)


def test_apache_replaces_nginx_and_back(lab, environment, instance):
    files = {"public/site.css": "body {}", ".platform/httpd/conf.d/tea.conf": "RewriteEngine On\nRewriteRule ^/tea - [G]\n"}
    options = {PROXY: {"ProxyServer": "apache"}, STATIC_FILES: {"/static": "public"}, LOGS: {"StreamLogs": "true"}}
    server = "curl -sI localhost/static/site.css | grep -i ^server:"
    assert deploy(environment, python_files("apache") | files, options) == ""
    # The request that waits comes first: the public port opens again shortly after Apache takes over from nginx.
    assert environment.response("/static-old")["version"] == "apache"
    assert instance.run(server) == "Server: Apache" and get(environment.address, "/tea")[0] == 410
    assert get(environment.address, "/static/site.css") == (200, b"body {}")
    group = f"/aws/elasticbeanstalk/{environment.name}/var/log/httpd/access_log"
    poll("the log", lambda: lab.client_of("logs").filter_log_events(logGroupName=group, filterPattern="tea")["events"])
    poll("the statistics", lambda: environment.response() and environment.health()["ApplicationMetrics"]["RequestCount"])
    errors = deploy(environment, python_files("broken") | {".platform/httpd/conf.d/a.conf": "Nonsense"})
    assert "Invalid command 'Nonsense'" in errors
    assert deploy(environment, python_files("reloaded") | {"public/site.css": ""}) == ""
    assert environment.response("/tea")["version"] == "reloaded"
    boot = instance.run("cat /proc/sys/kernel/random/boot_id")
    instance.ec2.reboot_instances(InstanceIds=[instance.id])
    poll("the reboot", lambda: instance.ssh("cat /proc/sys/kernel/random/boot_id").stdout.strip() not in ("", boot))
    assert environment.response()["version"] == "reloaded" and instance.run(server) == "Server: Apache"
    environment.wait_for_health("Ok")
    assert environment.update({PROXY: {"ProxyServer": "nginx"}, LOGS: {"StreamLogs": "false"}}) == []
    assert instance.run(server) == "Server: nginx"


@needs_micromamba
def test_a_platform_runs_the_version_of_python_that_it_names(environment, instance):
    # The pinned release has no wheel for Python 3.11, and the image has no compiler.
    main = "import platform, regex, ssl\n" + python_files("")["application.py"] + "VERSION = platform.python_version()\n"
    assert deploy(environment, python_files("debian")) == ""
    label = environment.lab.version({"application.py": main, "requirements.txt": "regex==2021.4.4"})
    assert environment.update(VersionLabel=label, SolutionStackName="64bit Amazon Linux 2023 v4.0.1 running Python 3.9") == []
    assert environment.response()["version"].startswith("3.9.")
    assert environment.wait(request_id(environment.client.restart_app_server(EnvironmentId=environment.id))) == []
    assert environment.response()["version"].startswith("3.9.")
    connect = "import os, urllib.request as r; r.http.client.HTTPSConnection(os.environ['AWS_ENDPOINT_URL'][8:]).connect()"
    instance.run("/var/app/venv/*/bin/python -", stdin=connect)
    assert deploy(environment, {"application.py": main.replace(" regex,", "")}) == ""
    assert environment.update(SolutionStackName=PYTHON) == []
    assert environment.response()["version"].startswith("3.11.")


def test_a_requirement_without_a_wheel_gets_a_compiler_and_its_headers(environment):
    files = {
        "requirements.txt": "--no-binary mysqlclient\nmysqlclient==2.2.4",
        ".ebextensions/a.config": "packages: {yum: {mariadb105-devel: []}}",
        "application.py": "import MySQLdb\n" + python_files("compiled")["application.py"],
    }
    assert deploy(environment, files) == ""
    assert environment.response()["version"] == "compiled"


def test_a_load_balancer_has_an_https_listener_and_access_logs(lab, tmp_path):
    key, certificate = tmp_path / "key.pem", tmp_path / "certificate.pem"
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=shop.test"]
    subprocess.run([*request, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    arn = lab.client_of("acm").import_certificate(Certificate=certificate.read_bytes(), PrivateKey=key.read_bytes())
    s3, bucket = lab.client_of("s3"), name("logs")
    s3.create_bucket(Bucket=bucket)
    principal = {"Service": "logdelivery.elasticloadbalancing.amazonaws.com"}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(allow("s3:PutObject", f"arn:aws:s3:::{bucket}/*", Principal=principal)))
    listener = {"Protocol": "HTTPS", "SSLCertificateArns": arn["CertificateArn"]}
    listener["SSLPolicy"] = "ELBSecurityPolicy-TLS13-1-2-2021-06"
    logs = {"AccessLogsS3Enabled": "true", "AccessLogsS3Bucket": bucket, "AccessLogsS3Prefix": "shop"}
    extension = "option_settings: {'aws:elasticbeanstalk:container:nodejs': {ProxyServer: apache}}"
    files = python_files("secure") | {".ebextensions/a.config": extension}
    environment = lab.create(files, {"aws:elbv2:listener:8443": listener, BALANCER: logs})
    assert environment.response()["version"] == "secure"
    context = ssl.create_default_context(cafile=certificate)
    with context.wrap_socket(socket.create_connection((environment.address, 8443), 30), server_hostname="shop.test") as tls:
        tls.sendall(b"GET / HTTP/1.0\r\nHost: shop.test\r\n\r\n")
        response = tls.makefile("rb").read()
    # nginx would replace this header, and Apache passes it on.
    assert b'"version": "secure"' in response and b"server: gunicorn" in response.lower()

    def logs_are_on():
        balancer = environment.resources()["LoadBalancers"][0]["Name"]
        attributes = lab.client_of("elbv2").describe_load_balancer_attributes(LoadBalancerArn=balancer)["Attributes"]
        return {"Key": "access_logs.s3.enabled", "Value": "true"} in attributes

    assert logs_are_on() and s3.list_objects_v2(Bucket=bucket, Prefix="shop/AWSLogs/")["KeyCount"]
    assert environment.update({BALANCER: {"AccessLogsS3Enabled": "false"}}) == []
    assert not logs_are_on()


def test_npm_installs_production_packages_and_starts_the_application(lab):
    package = {"dependencies": {"ms": "2.1.3"}, "devDependencies": {"isarray": "2.0.5"}, "scripts": {"start": "node main.js"}}
    main = """
        const body = JSON.stringify({ minute: require("ms")("1m"), modules: require("fs").readdirSync("node_modules") });
        require("http").createServer((request, response) => response.end(body)).listen(process.env.PORT);
    """
    environment = lab.create({"package.json": json.dumps(package), "main.js": main}, SINGLE_INSTANCE, SolutionStackName=NODEJS)
    assert environment.response() == {"minute": 60_000, "modules": [".package-lock.json", "ms"]}
    assert "no app.js" in deploy(environment, {"index.html": "", "main.js": ""})
    assert "not valid JSON" in deploy(environment, {"package.json": "{", "app.js": ""})
    assert environment.response()["minute"] == 60_000


@needs_micromamba
def test_a_platform_runs_the_version_of_node_that_it_names(lab):
    package = {"dependencies": {"ms": "2.1.3"}, "scripts": {"start": "node main.js"}}
    main = """
        const body = JSON.stringify({ minute: require("ms")("1m"), major: parseInt(process.versions.node) });
        require("http").createServer((request, response) => response.end(body)).listen(process.env.PORT);
    """
    extension = "commands: {version: {command: 'node --version | grep ^v22'}}"
    files = {"package.json": json.dumps(package), "main.js": main, ".ebextensions/a.config": extension}
    environment = lab.create(files, SINGLE_INSTANCE, SolutionStackName="64bit Amazon Linux 2023 v6.4.0 running Node.js 22")
    assert environment.response() == {"minute": 60_000, "major": 22}


def test_a_version_that_can_not_be_downloaded_is_replaced_with_a_warning():
    region = OwnRegion()
    # The region shares the machine's images, but not its languages.
    images = pathlib.Path(os.environ.get("BREAKWATER_CACHE_DIR", pathlib.Path.home() / ".cache/breakwater"), "images")
    images.mkdir(parents=True, exist_ok=True)
    (cache := region.directory / "cache").mkdir()
    (cache / "images").symlink_to(images)
    region.environment = {"BREAKWATER_CACHE_DIR": str(cache)}
    try:
        region.up("--set", "runtime_downloads=false")
        platform = "64bit Amazon Linux 2023 v4.0.1 running Python 3.9"
        environment = BeanstalkLab(region.client).create(python_files("first"), SINGLE_INSTANCE, SolutionStackName=platform)
        assert environment.response()["version"] == "first"
        warning = "The application runs on Python 3.11, because version 3.9 is not available."
        assert f"{warning} The setting runtime_downloads is off." in environment.events(Severity="WARN")
    finally:
        region.remove()
