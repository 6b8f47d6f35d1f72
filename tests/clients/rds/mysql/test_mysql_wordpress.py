"""Debian's WordPress runs on an EC2 instance against Multi-AZ MariaDB, and loses no post when the database's zone dies."""

import urllib.parse
import urllib.request
import xmlrpc.client

import pytest
from databases import PASSWORD, delete, describe, has_standby
from ec2_lab import killed, poll
from identities import ONCE
from mysql_instances import create, query

pytestmark = [pytest.mark.long, pytest.mark.no_retry, pytest.mark.slow, pytest.mark.uses("ec2")]

# A region that isn't root can't listen on port 80.
PORT = 8090
EDITOR, EDITOR_PASSWORD = "ann", "tide-table-99"
INSTALL_TIMEOUT_S = 900
INSTALL = """
export DEBIAN_FRONTEND=noninteractive
apt-get update -q
apt-get install -qy --no-install-recommends apache2 libapache2-mod-php php-xml wordpress wordpress-theme-twentytwentythree
cat >/etc/wordpress/config-default.php <<'END'
<?php
define('DB_NAME', 'shop');
define('DB_USER', 'app');
define('DB_PASSWORD', '{password}');
define('DB_HOST', '{Address}:{Port}');
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
END
cat >/etc/apache2/sites-enabled/wordpress.conf <<'END'
Listen {port}
<VirtualHost *:{port}>
  DocumentRoot /usr/share/wordpress
  Alias /wp-content /var/lib/wordpress/wp-content
</VirtualHost>
END
systemctl restart apache2
"""


class Blog:
    def __init__(self, address):
        self.url = f"http://{address}:{PORT}"
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def request(self, path, body=None):
        with self.opener.open(self.url + path, body, timeout=60) as response:
            return response.read().decode()

    def page(self, path):
        """Empty while WordPress can't reach its database."""
        try:
            return self.request(path)
        except OSError:
            return ""

    def install(self):
        form = {"weblog_title": "Harbours", "user_name": EDITOR, "admin_email": "ann@example.invalid"}
        form |= {"admin_password": EDITOR_PASSWORD, "admin_password2": EDITOR_PASSWORD}
        page = self.request("/wp-admin/install.php?step=2", urllib.parse.urlencode(form).encode())
        assert "WordPress has been installed" in page

    def publish(self, text):
        """Returns the path of the new post."""
        post = {"post_title": "News", "post_content": text, "post_status": "publish"}
        call = xmlrpc.client.dumps((0, EDITOR, EDITOR_PASSWORD, post), "wp.newPost")
        (number,), _ = xmlrpc.client.loads(self.request("/xmlrpc.php", call.encode()))
        return f"/?p={number}"


@pytest.fixture
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture
def database(rds, lab):
    """Returns an instance that only the returned security group can reach."""
    web, data = lab.create_group(22, PORT), lab.create_group()
    instance = create(rds, MultiAZ=True, VpcSecurityGroupIds=[data])
    port = describe(rds, instance)["Endpoint"]["Port"]
    rule = {"IpProtocol": "tcp", "FromPort": port, "ToPort": port, "UserIdGroupPairs": [{"GroupId": web}]}
    lab.ec2.authorize_security_group_ingress(GroupId=data, IpPermissions=[rule])
    yield instance, web
    delete(rds, instance)


def test_a_post_survives_the_loss_of_the_primarys_zone(session, rds, lab, database):
    instance, web = database
    server = lab.launch(has_standby(rds, instance)[1], SecurityGroupIds=[web])
    server.sudo(INSTALL.format(password=PASSWORD, port=PORT, **describe(rds, instance)["Endpoint"]), timeout_s=INSTALL_TIMEOUT_S)
    blog = Blog(server.public_address)
    poll("WordPress to reach its database", lambda: "WordPress" in blog.page("/wp-admin/install.php"))
    blog.install()

    primary_zone, _ = has_standby(rds, instance)
    assert primary_zone != server.zone
    before = blog.publish("The north pier is closed")
    with killed(f"az-{primary_zone[-1]}"):
        poll("the post to be served again", lambda: "The north pier is closed" in blog.page(before))
        after = blog.publish("The north pier is open")
        assert "The north pier is open" in blog.page(after)
    assert has_standby(rds, instance)[0] != primary_zone
    posts = query(session, rds, instance, "SELECT post_content FROM wp_posts WHERE post_name LIKE 'news%' ORDER BY ID")
    assert posts == [("The north pier is closed",), ("The north pier is open",)]
