# Keeps OpenTofu's state, of up to 1 MiB, in a key. Run each command under a lock:
#
#     vikdb lock tofu/lock -ttl 5m -- tofu apply
#
# If the cluster fails, the command gets a fifth of that TTL to stop. OpenTofu needs that time to give up on the
# cluster and save its state in errored.tfstate, without which it would forget what it has just created.
#
# For an access token NAME.SECRET, also set TF_HTTP_USERNAME=NAME and TF_HTTP_PASSWORD=SECRET.
# Do not set lock_method, because OpenTofu then sends no condition, and so excludes nobody.
terraform {
  backend "http" {
    address       = "http://localhost:8080/raw/tofu/state"
    update_method = "PUT"
  }
}
