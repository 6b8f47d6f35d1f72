import os

import lab
import pytest
from joined_region import JoinedRegion
from workload import Endpoints, Workload


@pytest.fixture(scope="module")
def created():
    """A region without hosts, which is the default of all clients."""
    region = JoinedRegion(lab.ENDPOINT_PREFIX)
    print(f"\nthe region is in {region.folder}")
    with pytest.MonkeyPatch.context() as patch:
        for variable, value in {**region.variables(), "AWS_PROFILE": region.name}.items():
            patch.setenv(variable, value)
        yield region
    if not os.environ.get("KEEP"):
        lab.run("machines", "erase", *"abcdef")
        region.remove()


@pytest.fixture(scope="module")
def workload(region):
    return Workload(region)


@pytest.fixture(scope="module")
def endpoints(region, workload):
    return Endpoints(region)
