from credentials import database_user

preload_app = True
workers = 2


def post_worker_init(worker: object) -> None:
    """Logs in after the fork and before the first request. A failure stops gunicorn."""
    database_user()
