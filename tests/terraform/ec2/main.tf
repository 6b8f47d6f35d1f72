# A VPC with a public and a private subnet, and an instance. It makes the calls of the common modules for VPCs, security
# groups and instances.

terraform {
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.100, < 7"
    }
  }
}

variable "endpoint" {
  type        = string
  description = "The region's front door."
}

variable "region" {
  type = string
}

variable "name" {
  type        = string
  description = "The prefix of all names, and the value of the tag `stack`."
}

variable "changed" {
  type        = bool
  default     = false
  description = "Selects the second version of what can be updated in place."
}

provider "aws" {
  region                  = var.region
  skip_metadata_api_check = true
  skip_region_validation  = true

  default_tags {
    tags = { stack = var.name }
  }

  endpoints {
    ec2 = var.endpoint
    iam = var.endpoint
    ssm = var.endpoint
    sts = var.endpoint
  }
}
