# Terraform reads this file together with one file of configurations/.
terraform {
  required_providers {
    vault = {
      source = "hashicorp/vault"
    }
  }
}

variable "changed" {
  description = "False in the first apply. In the second it is true, and must change a resource of every type."
  type        = bool
}
