"""gunicorn's hooks for gunicorn_app.py. They import it late, so that gevent patches the standard library first."""


def post_worker_init(worker: object) -> None:
    import gunicorn_app

    gunicorn_app.start()


def worker_exit(server: object, worker: object) -> None:
    import gunicorn_app

    gunicorn_app.stop()
