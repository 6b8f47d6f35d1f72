# Enforced Config rules, one managed and one in Guard, and a volume that they check.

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

variable "plain_volume" {
  type    = bool
  default = false
}

provider "aws" {
  region                  = var.region
  skip_metadata_api_check = true
  skip_region_validation  = true

  endpoints {
    configservice = var.endpoint
    ec2           = var.endpoint
    iam           = var.endpoint
    sts           = var.endpoint
  }
}

resource "aws_config_config_rule" "managed" {
  name = "${var.name}-encrypted"
  tags = { "breakwater:enforce" = "true" }

  source {
    owner             = "AWS"
    source_identifier = "ENCRYPTED_VOLUMES"
  }

  evaluation_mode {
    mode = "DETECTIVE"
  }

  evaluation_mode {
    mode = "PROACTIVE"
  }
}

resource "aws_config_config_rule" "custom" {
  name             = "${var.name}-small"
  input_parameters = jsonencode({ sizeMax = 10 })
  tags             = { "breakwater:enforce" = var.changed ? "false" : "true" }

  scope {
    compliance_resource_types = ["AWS::EC2::Volume"]
  }

  source {
    owner = "CUSTOM_POLICY"

    source_detail {
      message_type = "ConfigurationItemChangeNotification"
    }

    custom_policy_details {
      policy_runtime = "guard-2.x.x"
      policy_text    = "configuration.size ${var.changed ? "<" : "<="} CONFIG_RULE_PARAMETERS.sizeMax"
    }
  }

  evaluation_mode {
    mode = "PROACTIVE"
  }
}

resource "aws_ebs_volume" "data" {
  count             = var.plain_volume ? 1 : 0
  availability_zone = "${var.region}a"
  size              = 1
  depends_on        = [aws_config_config_rule.managed, aws_config_config_rule.custom]
}
