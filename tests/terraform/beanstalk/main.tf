# An application with two versions, a saved configuration, and a load-balanced environment in the default VPC.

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
    ec2              = var.endpoint
    elasticbeanstalk = var.endpoint
    iam              = var.endpoint
    s3               = var.endpoint
    sts              = var.endpoint
  }
}

data "aws_elastic_beanstalk_solution_stack" "python" {
  most_recent = true
  name_regex  = "running Python"
}

resource "aws_iam_role" "shop" {
  for_each = toset(["ec2", "elasticbeanstalk"])
  name     = "${var.name}-${each.key}"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "${each.key}.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy_attachment" "web_tier" {
  role       = aws_iam_role.shop["ec2"].name
  policy_arn = "arn:aws:iam::aws:policy/AWSElasticBeanstalkWebTier"
}

resource "aws_iam_instance_profile" "shop" {
  name = var.name
  role = aws_iam_role_policy_attachment.web_tier.role
}

# The instances' role can't read this bucket.
resource "aws_s3_bucket" "bundles" {
  bucket = var.name
}

resource "aws_s3_object" "bundle" {
  for_each = toset(["v1", "v2"])
  bucket   = aws_s3_bucket.bundles.id
  key      = "${each.key}.zip"
  source   = "${each.key}.zip"
}

resource "aws_elastic_beanstalk_application" "shop" {
  name        = var.name
  description = var.changed ? "Changed" : null

  appversion_lifecycle {
    service_role = aws_iam_role.shop["elasticbeanstalk"].arn
    max_count    = var.changed ? 20 : 10
  }
}

resource "aws_elastic_beanstalk_application_version" "shop" {
  for_each    = aws_s3_object.bundle
  application = aws_elastic_beanstalk_application.shop.name
  name        = each.key
  bucket      = each.value.bucket
  key         = each.value.key
  process     = true
  tags        = { changed = var.changed }
}

resource "aws_elastic_beanstalk_configuration_template" "large" {
  application         = aws_elastic_beanstalk_application.shop.name
  name                = "large"
  solution_stack_name = data.aws_elastic_beanstalk_solution_stack.python.name

  setting {
    namespace = "aws:autoscaling:asg"
    name      = "MaxSize"
    value     = var.changed ? 9 : 8
  }
}

resource "aws_elastic_beanstalk_environment" "shop" {
  application         = aws_elastic_beanstalk_application.shop.name
  name                = var.name
  solution_stack_name = "64bit Amazon Linux 2023 v4.3.1 running Python 3.12"
  version_label       = aws_elastic_beanstalk_application_version.shop[var.changed ? "v2" : "v1"].name
  tags                = { changed = var.changed }

  setting {
    namespace = "aws:autoscaling:launchconfiguration"
    name      = "IamInstanceProfile"
    value     = aws_iam_instance_profile.shop.name
  }

  setting {
    namespace = "aws:autoscaling:asg"
    name      = "MaxSize"
    value     = 2
  }

  setting {
    namespace = "aws:elasticbeanstalk:application:environment"
    name      = "GREETING"
    value     = var.changed ? "Welcome" : "Hello"
  }
}

output "cname" {
  value = aws_elastic_beanstalk_environment.shop.cname
}
