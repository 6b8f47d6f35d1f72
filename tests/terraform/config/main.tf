# AWS Config's recorder and delivery channel, a rule with automatic remediation, and a conformance pack.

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
  s3_use_path_style       = true

  default_tags {
    tags = { stack = var.name }
  }

  # Version 6 reads a bucket's tags at a host name that begins with the account's id, which needn't resolve.
  http_proxy  = var.endpoint
  https_proxy = ""

  endpoints {
    configservice = var.endpoint
    iam           = var.endpoint
    s3            = var.endpoint
    sts           = var.endpoint
  }
}

resource "aws_s3_bucket" "history" {
  bucket        = "${var.name}-history"
  force_destroy = true
}

resource "aws_iam_role" "service" {
  for_each = toset(["config", "ssm"])
  name     = "${var.name}-${each.key}"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "${each.key}.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy_attachment" "buckets" {
  for_each   = aws_iam_role.service
  role       = each.value.name
  policy_arn = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
}

resource "aws_config_configuration_recorder" "buckets" {
  name       = var.name
  role_arn   = aws_iam_role.service["config"].arn
  depends_on = [aws_iam_role_policy_attachment.buckets]

  recording_group {
    all_supported  = false
    resource_types = ["AWS::S3::Bucket"]
  }
}

resource "aws_config_delivery_channel" "history" {
  name           = var.name
  s3_bucket_name = aws_s3_bucket.history.bucket
  depends_on     = [aws_config_configuration_recorder.buckets]
}

resource "aws_config_configuration_recorder_status" "buckets" {
  name       = aws_config_configuration_recorder.buckets.name
  is_enabled = true
  depends_on = [aws_config_delivery_channel.history]
}

resource "aws_config_config_rule" "versioning" {
  name       = "${var.name}-versioning"
  depends_on = [aws_config_configuration_recorder.buckets]

  source {
    owner             = "AWS"
    source_identifier = "S3_BUCKET_VERSIONING_ENABLED"
  }
}

resource "aws_config_remediation_configuration" "versioning" {
  config_rule_name           = aws_config_config_rule.versioning.name
  resource_type              = "AWS::S3::Bucket"
  target_type                = "SSM_DOCUMENT"
  target_id                  = "AWS-ConfigureS3BucketVersioning"
  target_version             = "1"
  automatic                  = true
  maximum_automatic_attempts = var.changed ? 3 : 5
  retry_attempt_seconds      = 60

  parameter {
    name         = "AutomationAssumeRole"
    static_value = aws_iam_role.service["ssm"].arn
  }

  parameter {
    name           = "BucketName"
    resource_value = "RESOURCE_ID"
  }

  execution_controls {
    ssm_controls {
      concurrent_execution_rate_percentage = 25
      error_percentage                     = 20
    }
  }
}

resource "aws_config_conformance_pack" "tags" {
  name       = var.name
  depends_on = [aws_config_configuration_recorder.buckets]

  input_parameter {
    parameter_name  = "Tag"
    parameter_value = var.changed ? "stack" : "owner"
  }

  template_body = <<-YAML
    Parameters:
      Tag: {Type: String}
    Resources:
      Tagged:
        Type: AWS::Config::ConfigRule
        Properties:
          ConfigRuleName: tagged
          InputParameters: {tag1Key: {Ref: Tag}}
          Source: {Owner: AWS, SourceIdentifier: REQUIRED_TAGS}
  YAML
}
