"""The versions of Terraform's AWS provider that the tests run with."""

import fcntl
import os
import pathlib
import shutil
import subprocess

import pytest

VERSIONS = ("5.100.0", "6.46.0")
UTILITY_VERSIONS = {"external": "2.4.0", "local": "2.9.0", "null": "3.3.0", "random": "3.9.0"}
# Made by `terraform providers mirror`. Without it, version 5 comes from Terraform's registry.
MIRROR = pathlib.Path(os.environ.get("BREAKWATER_TERRAFORM_MIRROR", "/opt/tf-plugins"))
CACHE = pathlib.Path(os.environ.get("BREAKWATER_CACHE_DIR", pathlib.Path.home() / ".cache/breakwater"))


def _from_conda_forge(name: str, version: str) -> pathlib.Path:
    """Installs a provider once, and returns its mirror."""
    prefix = CACHE / f"terraform-provider-{name}-{version}"
    complete = prefix / "complete"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "terraform-provider-aws.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not complete.exists():
            if not shutil.which("micromamba"):
                pytest.skip(f"micromamba is not installed, so conda-forge's provider {name} {version} is unavailable")
            shutil.rmtree(prefix, ignore_errors=True)
            command = ["micromamba", "create", "--yes", "--prefix", str(prefix), "--override-channels"]
            command += ["--channel", "conda-forge", f"terraform-provider-{name}={version}"]
            result = subprocess.run(command, capture_output=True, text=True, check=False)
            if result.returncode:
                pytest.skip(f"failed to install conda-forge's provider {name} {version}: {result.stderr[-300:]}")
            complete.touch()
    return prefix / "plugins"


def _mirror(version: str) -> pathlib.Path | None:
    if (MIRROR / "registry.terraform.io/hashicorp/aws" / version).is_dir():
        return MIRROR
    return None if version.startswith("5.") else _from_conda_forge("aws", version)


def use_provider(directory: pathlib.Path, version: str) -> dict[str, str]:
    """Makes the configuration in a directory use one version. Returns the environment variables for Terraform."""
    mirror = _mirror(version)
    settings = f'provider_installation {{\n  filesystem_mirror {{\n    path = "{mirror}"\n  }}\n}}\n'
    (directory / "terraformrc").write_text(settings if mirror else "")
    required = f'aws = {{ source = "hashicorp/aws", version = "{version}" }}'
    (directory / "version_override.tf").write_text(f"terraform {{\n  required_providers {{\n    {required}\n  }}\n}}\n")
    return {
        "TF_CLI_CONFIG_FILE": str(directory / "terraformrc"),
        "TF_IN_AUTOMATION": "1",
        "CHECKPOINT_DISABLE": "1",
        # The provider's own retries would hide a permanent failure for many minutes.
        "AWS_MAX_ATTEMPTS": "3",
        # Each command reads the provider's complete schema, and spends most of that time on garbage collection.
        "GOGC": "400",
    }


def add_utility_provider(directory: pathlib.Path, name: str) -> None:
    """After `use_provider`, also makes hashicorp/NAME available. Without a mirror, it comes from Terraform's registry."""
    settings = directory / "terraformrc"
    if text := settings.read_text():
        mirror = _from_conda_forge(name, UTILITY_VERSIONS[name])
        settings.write_text(text.removesuffix("}\n") + f'  filesystem_mirror {{\n    path = "{mirror}"\n  }}\n}}\n')
