# Sixty resources whose creation is not idempotent: a retry after an unknown outcome fails with "already exists".

terraform {
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.100, < 7"
    }
  }
}

variable "endpoint" {
  type = string
}

variable "region" {
  type = string
}

variable "name" {
  type = string
}

variable "changed" {
  type    = bool
  default = false
}

provider "aws" {
  region                  = var.region
  skip_metadata_api_check = true
  skip_region_validation  = true

  endpoints {
    iam = var.endpoint
    ssm = var.endpoint
    sts = var.endpoint
  }
}

resource "aws_iam_user" "users" {
  count = 20
  name  = "${var.name}-${count.index}"
}

resource "aws_iam_group" "groups" {
  count = 20
  name  = "${var.name}-${count.index}"
}

resource "aws_ssm_parameter" "parameters" {
  count = 20
  name  = "/${var.name}/${count.index}"
  type  = "String"
  value = aws_iam_user.users[count.index].arn
}
