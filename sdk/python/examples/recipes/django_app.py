import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpRequest, HttpResponse
from django.urls import path

DATABASES = {
    "default": {
        "ENGINE": "leased_postgresql",
        "NAME": os.environ["PGDATABASE"],
        "CONN_MAX_AGE": None,
    }
}


def count_orders(request: HttpRequest) -> HttpResponse:
    with connection.cursor() as cursor:
        cursor.execute("SELECT current_user, count(*) FROM orders")
        user, count = cursor.fetchone()
    return HttpResponse(f"{user} sees {count} orders\n", content_type="text/plain")


urlpatterns = [path("", count_orders)]
settings.configure(DATABASES=DATABASES, ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"])
app = get_wsgi_application()
