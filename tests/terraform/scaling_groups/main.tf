# Two Auto Scaling groups, from a launch template and from a launch configuration, with all that is attached to them.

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
    autoscaling = var.endpoint
    cloudwatch  = var.endpoint
    ec2         = var.endpoint
    elbv2       = var.endpoint
    sns         = var.endpoint
    sts         = var.endpoint
  }
}
