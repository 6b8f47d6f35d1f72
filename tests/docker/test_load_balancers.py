"""A load balancer in the containers of docker-compose.yml. tests/docker/run starts those and runs this."""

import boto3
from balancer_traffic import Site, forward
from ec2_lab import Lab, poll

# The name is an address of the containers' network, which a loopback source can't reach.
ANY_SOURCE = {"source": ""}


def test_the_name_leads_to_targets_in_both_zones():
    with Lab(boto3.client("ec2")) as lab:
        site = Site(lab, boto3.client("elbv2"), "ab")
        group = site.create_group(site.instances)
        listener = site.balancer.listen(forward(group))
        site.wait_for_states(group, "healthy", "healthy")
        listener.wait_for_status(200, **ANY_SOURCE)
        assert {listener.get(**ANY_SOURCE).target[0] for _ in range(12)} == set(site.addresses)
        url = f"http://{listener.address}:{listener.port}/"
        poll("a response to an instance", lambda: site.instances[0].ssh(f"curl -sf -m 5 {url}").returncode == 0)
