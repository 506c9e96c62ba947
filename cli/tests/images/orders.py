"""A Django project in one file. `python3 orders.py` migrates, and gunicorn serves `orders:application`."""

import os
import time
import uuid

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection, models
from django.http import HttpResponse
from django.urls import path

settings.configure(
    ALLOWED_HOSTS=[os.environ["BOCAGE_HOST"]],
    SECRET_KEY=os.environ["SECRET_KEY"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.middleware.common.CommonMiddleware"],
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "db", "NAME": "postgres", "USER": "app"}},
)
application = get_wsgi_application()
INSTANCE = uuid.uuid4().hex


class Order(models.Model):
    number = models.BigIntegerField(primary_key=True)

    class Meta:
        app_label = "shop"


def order(request, number):
    # As if it called a payment service, which keeps requests in flight without using the CPU.
    time.sleep(0.5)
    Order.objects.create(number=number)
    return HttpResponse(INSTANCE)


def orders(request):
    return HttpResponse(" ".join(str(it.number) for it in Order.objects.all()))


urlpatterns = [path("order/<int:number>", order), path("", orders)]

if __name__ == "__main__" and Order._meta.db_table not in connection.introspection.table_names():
    with connection.schema_editor() as editor:
        editor.create_model(Order)
