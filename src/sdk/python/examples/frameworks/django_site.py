"""A site of Django in one file: `gunicorn --preload --workers 2 django_site:application`."""

import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, JsonResponse
from django.urls import path

import synod

client = synod.connect()


def visit(request: HttpRequest) -> JsonResponse:
    return JsonResponse({"visits": client.counter("visits").increment(), "process": os.getpid()})


urlpatterns = [path("", visit)]
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"])
application = get_wsgi_application()
