"""Signs a user in twice, half a second apart, and prints how many accounts the user then has.

Usage: django_sign_in.py flawed|correct EMAIL. The variable DATABASES has Django's settings of `default` and `replica`.
"""

import json
import os
import sys
import time
from typing import Any

import django
from django.conf import settings
from django.db import connections, models

# The usual router sends this look-up to the replica, which may not have the account yet.
LOOK_UP_IN = {"flawed": None, "correct": "default"}


class Router:
    def db_for_read(self, model: Any, **hints: Any) -> str:
        return "replica"

    def db_for_write(self, model: Any, **hints: Any) -> str:
        return "default"


settings.configure(DATABASES=json.loads(os.environ["DATABASES"]), DATABASE_ROUTERS=[Router()])
django.setup()


class Profile(models.Model):
    email = models.TextField()

    class Meta:
        app_label = "shop"


def sign_in(email: str, look_up_in: str | None) -> Profile:
    return Profile.objects.using(look_up_in).filter(email=email).first() or Profile.objects.create(email=email)


if __name__ == "__main__":
    variant, email = sys.argv[1:]
    for connection in connections.all():
        connection.ensure_connection()
    sign_in(email, LOOK_UP_IN[variant])
    time.sleep(0.5)
    sign_in(email, LOOK_UP_IN[variant])
    print(Profile.objects.using("default").filter(email=email).count())
