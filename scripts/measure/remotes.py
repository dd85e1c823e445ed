"""Environments in which rclone sees nothing of the user's: no configuration, credentials or proxies."""
import os
import shutil


def clean_environment(directory: str) -> dict[str, str]:
    """Makes a home and a TMPDIR in `directory`. The only program in PATH is the rclone that VIK_RCLONE names."""
    name = os.environ.get("VIK_RCLONE", "rclone")
    rclone = shutil.which(name)
    if not rclone:
        raise SystemExit(f"{name} is not installed")
    home, temporary, programs = (f"{directory}/{folder}" for folder in ("home", "tmp", "bin"))
    for folder in (home, temporary, programs):
        os.makedirs(folder)
    os.symlink(os.path.abspath(rclone), f"{programs}/rclone")
    configuration = f"{home}/rclone.conf"
    with open(configuration, "x", encoding="ascii"):
        pass
    return {"HOME": home, "TMPDIR": temporary, "PATH": programs, "RCLONE_CONFIG": configuration}


def remote(name: str, **settings: str) -> dict[str, str]:
    """The variables that define a remote."""
    return {f"RCLONE_CONFIG_{name}_{setting}".upper(): value for setting, value in settings.items()}


def s3_remote(port: int, key: str, secret: str) -> dict[str, str]:
    """Defines the remote `s3`. With static keys, rclone does not look for those of a cloud instance."""
    return remote("s3", type="s3", provider="Minio", endpoint=f"http://127.0.0.1:{port}", region="us-east-1",
                  env_auth="false", access_key_id=key, secret_access_key=secret)
