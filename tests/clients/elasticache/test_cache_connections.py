"""A memcached node serves thousands of clients at once. AWS allows 65,000."""

import contextlib
import resource

import pytest
from caches import SMALL
from identities import ONCE, name
from own_region import wait_for
from pymemcache.client.base import Client as Memcached

# More than memcached's default of 1,024, and more than the 4,096 that the edge allows on an AWS endpoint.
CLIENTS = 5_000
# The region's nodes have the same hard limit as this process, and need up to three files for each client.
OPEN_FILES = 4 * CLIENTS


@pytest.fixture
def open_files():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < OPEN_FILES:
        pytest.skip(f"the hard limit on open files is below {OPEN_FILES}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, OPEN_FILES), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.fixture
def endpoint(session):
    elasticache = session.client("elasticache", config=ONCE)
    cluster = name("m")
    elasticache.create_cache_cluster(CacheClusterId=cluster, Engine="memcached", NumCacheNodes=1, **SMALL)

    def described():
        return elasticache.describe_cache_clusters(CacheClusterId=cluster, ShowCacheNodeInfo=True)["CacheClusters"][0]

    wait_for("a cluster", lambda: described()["CacheClusterStatus"] == "available")
    node = described()["CacheNodes"][0]["Endpoint"]
    yield node["Address"], node["Port"]
    elasticache.delete_cache_cluster(CacheClusterId=cluster)


@pytest.mark.usefixtures("open_files")
def test_memcached_serves_thousands_of_clients_at_once(endpoint):
    observer = Memcached(endpoint, timeout=30)
    with contextlib.ExitStack() as stack:
        clients = []
        for number in range(CLIENTS):
            client = stack.enter_context(contextlib.closing(Memcached(endpoint, timeout=30)))
            assert client.set(f"key-{number}", number, noreply=False), f"client {number}"
            clients.append(client)
        stats = observer.stats()
        assert stats[b"curr_connections"] > CLIENTS and stats[b"rejected_connections"] == 0
        assert [int(client.get(f"key-{number}")) for number, client in enumerate(clients)] == list(range(CLIENTS))
    wait_for("the connections to close", lambda: observer.stats()[b"curr_connections"] < 10)
    observer.close()
