"""Replaces the generated project's routes."""

import os

from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse
from django.urls import path


def index(request: HttpRequest) -> HttpResponse:
    return HttpResponse(f"setting={os.environ['GREETING']} users={User.objects.count()}")


urlpatterns = [path("", index)]
