# An experiment that fails over a database and throttles a table, until an alarm on failed orders stops it.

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
    cloudwatch = var.endpoint
    dynamodb   = var.endpoint
    fis        = var.endpoint
    iam        = var.endpoint
    rds        = var.endpoint
    sts        = var.endpoint
  }
}

resource "aws_db_instance" "shop" {
  identifier          = var.name
  engine              = "postgres"
  instance_class      = "db.t3.micro"
  allocated_storage   = 20
  db_name             = "shop"
  username            = "app"
  password            = "secret99"
  multi_az            = true
  skip_final_snapshot = true
}

resource "aws_dynamodb_table" "orders" {
  name         = var.name
  billing_mode = "PAY_PER_REQUEST"
  hash_key     = "pk"

  attribute {
    name = "pk"
    type = "S"
  }
}

resource "aws_cloudwatch_metric_alarm" "failed_orders" {
  alarm_name          = var.name
  namespace           = var.name
  metric_name         = "FailedOrders"
  statistic           = "Sum"
  period              = 10
  evaluation_periods  = 1
  comparison_operator = "GreaterThanThreshold"
  threshold           = 0
  treat_missing_data  = "notBreaching"
}

resource "aws_iam_role" "experiments" {
  name = var.name
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "fis.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy_attachment" "databases" {
  role       = aws_iam_role.experiments.name
  policy_arn = "arn:aws:iam::aws:policy/service-role/AWSFaultInjectionSimulatorRDSAccess"
}

resource "aws_iam_role_policy" "throttling" {
  role = aws_iam_role.experiments.name
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "fis:InjectApiThrottleError", Resource = "*" }]
  })
}

resource "aws_fis_experiment_template" "bad_day" {
  description = var.changed ? "A worse day" : "A bad day"
  role_arn    = aws_iam_role.experiments.arn

  stop_condition {
    source = "aws:cloudwatch:alarm"
    value  = aws_cloudwatch_metric_alarm.failed_orders.arn
  }

  target {
    name           = "database"
    resource_type  = "aws:rds:db"
    resource_arns  = [aws_db_instance.shop.arn]
    selection_mode = "ALL"
  }

  target {
    name           = "tables"
    resource_type  = "aws:dynamodb:table"
    selection_mode = "COUNT(1)"

    resource_tag {
      key   = "stack"
      value = aws_dynamodb_table.orders.tags_all["stack"]
    }

    filter {
      path   = "TableStatus"
      values = ["ACTIVE"]
    }
  }

  action {
    name      = "failover"
    action_id = "aws:rds:reboot-db-instances"

    parameter {
      key   = "forceFailover"
      value = "true"
    }

    target {
      key   = "DBInstances"
      value = "database"
    }
  }

  action {
    name        = "throttle"
    action_id   = "aws:breakwater:throttle-tables"
    start_after = ["failover"]

    parameter {
      key   = "duration"
      value = var.changed ? "PT30M" : "PT20M"
    }

    target {
      key   = "Tables"
      value = "tables"
    }
  }
}

# The scenarios need no target. The test only creates this template.
resource "aws_fis_experiment_template" "scenarios" {
  description = "Every scenario"
  role_arn    = aws_iam_role.experiments.arn

  stop_condition {
    source = "none"
  }

  dynamic "action" {
    for_each = {
      zone-power-interruption = { availabilityZoneIdentifier = "${var.region}b", recoveryDuration = "PT5M" }
      slow-zone               = { availabilityZoneIdentifier = "${var.region}c" }
      api-outage              = { services = "ec2,sts" }
      name-without-addresses  = { services = "dynamodb" }
    }

    content {
      name      = action.key
      action_id = "aws:breakwater:${action.key}"

      dynamic "parameter" {
        for_each = merge(action.value, { duration = "PT5M" })

        content {
          key   = parameter.key
          value = parameter.value
        }
      }
    }
  }
}

output "template_id" {
  value = aws_fis_experiment_template.bad_day.id
}
