"""Gives the app a label that no app of the project has."""

from django.apps import AppConfig


class OutboxConfig(AppConfig):  # type: ignore[misc]
    name = "triumvir.django.outbox"
    label = "triumvir_outbox"
