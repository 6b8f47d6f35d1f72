"""Runs docs/guides/web-server.md as it is written: a web server that reads a secret by its role and queries a database.

The first test takes the region of the profile, whether that is processes or containers.
"""

import os
import shutil
import subprocess
import sysconfig

import pytest
from ordinary_user import as_nobody, copy_programs
from own_region import free_offset
from page_story import commands, machine, pages, run_page

pytestmark = [pytest.mark.slow, pytest.mark.uses("ssm")]

PAGE = "docs/guides/web-server.md"


@pytest.mark.no_retry
def test_the_page_works_as_written(session):
    run_page(session, PAGE)


@pytest.mark.long
@pytest.mark.no_retry
@pytest.mark.skipif(os.geteuid() != 0, reason="the first test already runs as an ordinary user")
def test_the_page_works_for_an_ordinary_user(delegated_cgroup):
    folder, offset = machine.new_folder(), free_offset()
    copy_programs(folder / "bin")
    cli = folder / "bin/aws"
    cli.write_text("#!/usr/bin/python3\nimport sys, awscli.clidriver\nsys.exit(awscli.clidriver.main())\n")
    cli.chmod(0o755)
    shutil.copytree(sysconfig.get_path("purelib"), folder / "python")
    subprocess.run(["chown", "-hR", "nobody:nogroup", folder], check=True)
    environment = {
        "AWS_EC2_METADATA_DISABLED": "true",
        "BREAKWATER_NAME": f"user-{offset}",
        "BREAKWATER_NO_ENGINES": "1",
        "BREAKWATER_PREBUILT": str(folder / "bin"),
        "HOME": str(folder / "home"),
        "PATH": f"{folder / 'bin'}:/usr/bin:/bin",
        "PYTHONPATH": str(folder / "python"),
    }
    start = pages.Command(0, f"scripts/up --port-offset {offset}\n")
    steps = [start, *commands(PAGE, f"user-{offset}", f"http://127.0.0.1:{4566 + offset}")]
    shell = [*as_nobody(delegated_cgroup, folder), "bash", "-c", "bash page.sh; status=$?; scripts/down --wipe; exit $status"]
    if failure := machine.run_in(folder, PAGE, steps, shell, environment):
        pytest.fail(failure, pytrace=False)
