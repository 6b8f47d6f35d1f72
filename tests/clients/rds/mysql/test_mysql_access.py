"""Who can reach a MariaDB or MySQL instance, and what its server can reach: TLS, IAM tokens, keys and the sandbox."""

import contextlib
import pathlib
import shutil
import subprocess
import tempfile
import tomllib
import uuid

import psycopg
import pymysql
import pytest
from cryptography import x509
from database_hosts import HOSTS, killed
from database_hosts import Server as PostgresServer
from databases import create as create_postgres
from databases import delete, describe, has_standby, zones
from encrypted_databases import RECOVERABLE, files_with, mounts, wait_for_status
from identities import ONCE, Person, allow, policy
from mysql_instances import ENGINES, Server, create, create_replica, login, query, query_with_retries
from own_region import wait_for

ACCESS_DENIED = 1045
WITHOUT_TLS = {"ssl_ca": None, "ssl_verify_cert": None, "ssl_verify_identity": None, "ssl_disabled": True}
IAM_USER = "CREATE USER {} IDENTIFIED WITH AWSAuthenticationPlugin AS 'RDS'"


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module", params=ENGINES)
def engine(request):
    return request.param


@pytest.fixture(scope="module")
def instance(rds, engine):
    instance = create(rds, engine, EnableIAMDatabaseAuthentication=True)
    yield instance
    delete(rds, instance)


@pytest.fixture(scope="module")
def postgres(rds):
    instance = create_postgres(rds, BackupRetentionPeriod=0)
    yield instance
    delete(rds, instance)


@pytest.fixture(scope="module")
def kms_key(kms):
    arn = kms.create_key()["KeyMetadata"]["Arn"]
    yield arn
    kms.schedule_key_deletion(KeyId=arn, PendingWindowInDays=7)


@pytest.fixture(scope="module")
def encrypted(rds, engine, kms_key):
    instance = create(rds, engine, StorageEncrypted=True, KmsKeyId=kms_key, EnableIAMDatabaseAuthentication=True)
    yield instance
    delete(rds, instance)


def token(signer, rds, instance, user):
    endpoint = describe(rds, instance)["Endpoint"]
    return signer.client("rds").generate_db_auth_token(endpoint["Address"], endpoint["Port"], user)


def logs_in(session, rds, instance, user, password, **more):
    try:
        rows = query(session, rds, instance, "SELECT current_user()", user=user, password=password, database=None, **more)
    except pymysql.OperationalError as error:
        assert error.args[0] == ACCESS_DENIED, error
        return False
    assert rows == [(f"{user}@%",)]
    return True


def key_pair(certificate, key, folder):
    """Copies a certificate and its key, because clients accept only a key that their user owns."""
    folder = pathlib.Path(tempfile.mkdtemp(dir=folder))
    return shutil.copy(certificate, folder), shutil.copy(key, folder)


def server_pair(credentials, folder):
    return key_pair(credentials / "server.crt", credentials / "server.key", folder)


def node_pair(host, folder):
    return key_pair(host / "identity/node.pem", host / "identity/node.key", folder)


def address_of(host):
    return tomllib.loads((host / "node.toml").read_text())["address"]


def test_clients_verify_the_server_and_an_account_can_require_tls(session, rds, instance):
    [(_, version)] = query(session, rds, instance, "SHOW SESSION STATUS LIKE 'Ssl_version'")
    assert version == "TLSv1.3"
    with pytest.raises(pymysql.OperationalError, match="CERTIFICATE_VERIFY_FAILED"):
        # Without a CA, the client trusts only public ones.
        query(session, rds, instance, "SELECT 1", ssl_ca=None, ssl_verify_identity=None)
    query(session, rds, instance, "CREATE USER careful IDENTIFIED BY 'secret77'")
    assert logs_in(session, rds, instance, "careful", "secret77")
    assert logs_in(session, rds, instance, "careful", "secret77", **WITHOUT_TLS)
    query(session, rds, instance, "ALTER USER careful REQUIRE SSL")
    assert logs_in(session, rds, instance, "careful", "secret77")
    assert not logs_in(session, rds, instance, "careful", "secret77", **WITHOUT_TLS)


def test_an_iam_token_logs_in_its_user_at_its_instance_over_tls(session, rds, iam, instance, encrypted):
    for database in (instance, encrypted):
        query(session, rds, database, IAM_USER.format("reader"))
        assert logs_in(session, rds, database, "reader", token(session, rds, database, "reader"))
    valid = token(session, rds, instance, "reader")
    assert not logs_in(session, rds, instance, "reader", valid, **WITHOUT_TLS)
    assert not logs_in(session, rds, encrypted, "reader", valid)
    for password in ("", "secret99", "x" * 40_000, valid + "0", token(session, rds, instance, "app")):
        assert not logs_in(session, rds, instance, "reader", password)
    assert not logs_in(session, rds, instance, "app", token(session, rds, instance, "app"))

    person, description = Person(iam, session), describe(rds, instance)
    try:
        assert not logs_in(session, rds, instance, "reader", token(person, rds, instance, "reader"))
        account = description["DBInstanceArn"].split(":")[4]
        user = f"arn:aws:rds-db:{session.region_name}:{account}:dbuser:{description['DbiResourceId']}/reader"
        iam.put_user_policy(UserName=person.name, PolicyName="connects", PolicyDocument=policy(allow("rds-db:connect", user)))
        wait_for("the policy applies", lambda: logs_in(session, rds, instance, "reader", token(person, rds, instance, "reader")))
    finally:
        person.remove()

    for is_enabled in (False, True):
        rds.modify_db_instance(DBInstanceIdentifier=instance, EnableIAMDatabaseAuthentication=is_enabled, ApplyImmediately=True)
        wait_for("the setting applies", lambda expected=is_enabled: logs_in(session, rds, instance, "reader", valid) == expected)


@pytest.mark.long
def test_an_iam_user_reaches_a_read_replica(session, rds, instance):
    replica = create_replica(rds, instance, EnableIAMDatabaseAuthentication=True)
    try:
        query(session, rds, instance, IAM_USER.format("replicated"))
        wait_for("the user is replicated", lambda: logs_in(
            session, rds, replica, "replicated", token(session, rds, replica, "replicated")))
        assert not logs_in(session, rds, replica, "replicated", token(session, rds, instance, "replicated"))
    finally:
        delete(rds, replica)


@pytest.mark.long
def test_a_promotion_ends_the_sessions_of_accounts_with_their_own_connection_limit(session, rds):
    instance = create(rds, MultiAZ=True, BackupRetentionPeriod=0)
    try:
        query(session, rds, instance, "CREATE USER limited IDENTIFIED BY 'secret77' WITH MAX_USER_CONNECTIONS 5")
        before = has_standby(rds, instance)
        standby = Server(rds, instance, before[1])
        wait_for("the standby has the account", lambda: standby.execute("SELECT 1 FROM mysql.user WHERE user = 'limited'"))
        [(port,)] = standby.execute("SELECT @@port")
        limited = {"user": "limited", "password": "secret77", "database": None}
        direct = {"host": standby.address, "port": port, "ssl_verify_identity": False}
        # This stands in for a client that connects during the promotion. It would commit in the replica's GTID domain.
        with pymysql.connect(**login(session, rds, instance) | limited | direct) as early:
            rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
            wait_for("the standby is promoted", lambda: zones(rds, instance)[0] == before[1])
            wait_for("it accepts writes", lambda: standby.execute("SELECT @@read_only") == [(0,)])
            with pytest.raises(pymysql.OperationalError):
                early.query("SELECT 1")
        assert query_with_retries(session, rds, instance, "SELECT @@gtid_domain_id", **limited) == [(0,)]
    finally:
        delete(rds, instance)


def test_each_server_has_its_own_key_which_no_node_accepts(rds, instance, postgres, tmp_path):
    server, other = Server(rds, instance), PostgresServer(rds, postgres)
    folders = {server: server.home / "run", other: other.files / "pg_stat_tmp"}
    assert len({(folder / "server.key").read_text() for folder in folders.values()}) == 2

    def is_admitted(pair, node):
        url = f"https://{address_of(HOSTS / node)}:7400/breakwater.transport.Peer/Exchange"
        command = ["curl", "--silent", "--include", "--http2", "--insecure", "--max-time", "60", "--data", "", "--noproxy", "*"]
        command += ["--cert", pair[0], "--key", pair[1], "-H", "content-type: application/grpc", url]
        return "application/grpc" in subprocess.run(command, capture_output=True, text=True).stdout

    for each, folder in folders.items():
        assert files_with([each.host / "data"], (each.host / "identity/node.key").read_text()) == []
        certificate = x509.load_pem_x509_certificate((folder / "server.crt").read_bytes())
        assert certificate.subject.rfc4514_string() == f"CN={each.id.lower()}"
        for node in ("control-node-a1", "kms-node-a1", "sql-node-a1"):
            assert is_admitted(node_pair(each.host, tmp_path), node)
            assert not is_admitted(server_pair(folder, tmp_path), node)


def test_postgresql_accepts_only_the_certificates_of_its_own_servers(rds, instance, postgres, tmp_path):
    server = PostgresServer(rds, postgres)
    port = (server.files / "postmaster.pid").read_text().splitlines()[3]

    def connect(pair):
        return psycopg.connect(
            host=address_of(server.host), port=port, user="rdsadmin", dbname="postgres", sslmode="require", sslcert=pair[0],
            sslkey=pair[1], connect_timeout=20)

    connect(server_pair(server.files / "pg_stat_tmp", tmp_path)).close()
    for pair in (server_pair(Server(rds, instance).home / "run", tmp_path), node_pair(server.host, tmp_path)):
        with pytest.raises(psycopg.OperationalError, match="certificate authentication failed"):
            connect(pair)


def test_a_certificate_is_renewed_without_a_restart(session, rds, instance):
    server = Server(rds, instance)
    pid, installed = server.pid(), server.home / "run/server.crt"
    before = installed.read_bytes()
    (server.home.parent / "certificate.json").write_text("damaged")
    wait_for("a new certificate is installed", lambda: installed.read_bytes() != before)

    def served():
        with pymysql.connect(**login(session, rds, instance)) as connection:
            return x509.load_der_x509_certificate(connection._sock.getpeercert(binary_form=True))

    wait_for("clients get it", lambda: served() == x509.load_pem_x509_certificate(installed.read_bytes()))
    assert server.pid() == pid


def test_a_user_with_all_privileges_reaches_no_files_outside_its_server(session, rds, instance, encrypted, postgres):
    server, other = Server(rds, instance), PostgresServer(rds, postgres)
    # MariaDB's master user can grant this to itself by editing the privilege tables.
    server.execute("CREATE USER mighty IDENTIFIED BY 'secret77'", "GRANT ALL ON *.* TO mighty")

    def run(*statements):
        return query(session, rds, instance, *statements, user="mighty", password="secret77")

    def write_log(path):
        run("SET GLOBAL general_log = 0", f"SET GLOBAL general_log_file = '{path}'", "SET GLOBAL general_log = 1")

    [(plugins, own_log)] = run("SELECT @@plugin_dir, @@general_log_file")
    with tempfile.TemporaryDirectory() as name:
        # Only the sandbox keeps the server's user out of this folder.
        public = pathlib.Path(name)
        public.chmod(0o777)
        (public / "rows").write_text("secret\n")
        (public / "rows").chmod(0o666)
        run("CREATE TABLE loaded (text TEXT)")
        for path in (public / "rows", server.host / "identity/node.key", other.files / "PG_VERSION"):
            assert run(f"SELECT LOAD_FILE('{path}')") == [(None,)]
            with pytest.raises(pymysql.Error):
                run(f"LOAD DATA INFILE '{path}' INTO TABLE loaded")
        for folder in (public, server.host / "identity", other.files, pathlib.Path(plugins), pathlib.Path(plugins).parent):
            with pytest.raises(pymysql.Error):
                write_log(folder / "written.log")
            with pytest.raises(pymysql.Error):
                run(f"SELECT 1 INTO OUTFILE '{folder}/written.log'")
            # MariaDB ignores this option, with a warning.
            with contextlib.suppress(pymysql.Error):
                run("DROP TABLE IF EXISTS outside", f"CREATE TABLE outside (n INT) DATA DIRECTORY = '{folder}'")
            assert not (folder / "shop").exists()
        assert [path.name for path in public.iterdir()] == ["rows"]
    write_log(pathlib.Path(own_log).with_name("written.log"))
    run("SET GLOBAL general_log = 0", f"SET GLOBAL general_log_file = '{own_log}'")
    assert (server.home / "logs/written.log").exists(), "the same statements succeed within the server's folder"
    with pytest.raises(pymysql.Error):
        run("INSTALL PLUGIN auth_socket SONAME '../auth_socket.so'")

    assert server.home.stat().st_mode & 0o077 == 0
    if server.host.stat().st_uid == 0:
        [mount] = mounts(describe(rds, encrypted)["DbiResourceId"])
        [hidden] = HOSTS.glob(f"*/data/{describe(rds, encrypted)['DbiResourceId']}/unlocked")
        homes = [server.home, other.files, pathlib.Path(f"/proc/{mount}/root{hidden.resolve()}/mysql"), server.host / "identity"]
        assert len({home.stat().st_uid for home in homes}) == len(homes)


def test_an_encrypted_instance_has_no_plaintext_on_disk_and_needs_its_key(session, rds, kms, kms_key, instance, encrypted):
    row, resource_id = uuid.uuid4().hex, describe(rds, encrypted)["DbiResourceId"]
    query(session, rds, encrypted, f"CREATE TABLE planted AS SELECT '{row}' AS text")
    assert files_with([*HOSTS.glob("sql-node-*/data"), *HOSTS.glob("sql-node-*/log")], row) == []
    query(session, rds, instance, f"CREATE TABLE planted AS SELECT '{row}' AS text")
    assert files_with([Server(rds, instance).home], row), "the search finds an unencrypted row"
    kms.disable_key(KeyId=kms_key)
    try:
        wait_for_status(rds, encrypted, RECOVERABLE)
        wait_for("the mount is gone", lambda: not mounts(resource_id))
        with pytest.raises(pymysql.OperationalError):
            query(session, rds, encrypted, "SELECT 1", connect_timeout=2, read_timeout=2)
    finally:
        kms.enable_key(KeyId=kms_key)
    wait_for_status(rds, encrypted, "available")
    assert query_with_retries(session, rds, encrypted, "SELECT text FROM planted") == [(row,)]


def test_a_restarted_node_uses_the_stored_certificate(session, rds, instance):
    server = Server(rds, instance)
    before = (server.home / "run/server.crt").read_text()
    query(session, rds, instance, IAM_USER.format("patient"))
    with killed(describe(rds, instance)["AvailabilityZone"]):
        pass
    password = token(session, rds, instance, "patient")
    assert query_with_retries(session, rds, instance, "SELECT 1", user="patient", password=password, database=None) == [(1,)]
    assert (server.home / "run/server.crt").read_text() == before
