# A bucket with ACLs and a public object, and one with Object Lock and a retained object.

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
  s3_use_path_style       = true

  # Version 6 reads a bucket's tags at a host name that begins with the account's id, which needn't resolve.
  http_proxy  = var.endpoint
  https_proxy = ""

  endpoints {
    iam = var.endpoint
    s3  = var.endpoint
    sts = var.endpoint
  }
}

data "aws_canonical_user_id" "own" {}

resource "aws_s3_bucket" "shared" {
  bucket        = "${var.name}-shared"
  force_destroy = true
}

resource "aws_s3_bucket_ownership_controls" "shared" {
  bucket = aws_s3_bucket.shared.id

  rule {
    object_ownership = "BucketOwnerPreferred"
  }
}

resource "aws_s3_bucket_public_access_block" "shared" {
  bucket = aws_s3_bucket.shared.id
}

resource "aws_s3_bucket_acl" "shared" {
  bucket     = aws_s3_bucket.shared.id
  depends_on = [aws_s3_bucket_ownership_controls.shared, aws_s3_bucket_public_access_block.shared]

  access_control_policy {
    owner {
      id = data.aws_canonical_user_id.own.id
    }

    grant {
      permission = "READ"

      grantee {
        type = "Group"
        uri  = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers"
      }
    }
  }
}

resource "aws_s3_object" "page" {
  bucket  = aws_s3_bucket_acl.shared.bucket
  key     = "page"
  content = "public"
  acl     = "public-read"
}

resource "aws_s3_bucket" "locked" {
  bucket              = "${var.name}-locked"
  object_lock_enabled = true
  force_destroy       = true
}

resource "aws_s3_bucket_object_lock_configuration" "locked" {
  bucket = aws_s3_bucket.locked.id

  rule {
    default_retention {
      mode  = "GOVERNANCE"
      years = 1
    }
  }
}

resource "aws_s3_object" "record" {
  bucket                        = aws_s3_bucket_object_lock_configuration.locked.bucket
  key                           = "record"
  content                       = "retained"
  object_lock_mode              = "GOVERNANCE"
  object_lock_retain_until_date = "2099-01-01T00:00:00Z"
  object_lock_legal_hold_status = "ON"
  force_destroy                 = true
}
