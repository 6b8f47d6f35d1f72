# A load balancer in the default VPC, with listeners, rules, target groups and a target.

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
    ec2   = var.endpoint
    elbv2 = var.endpoint
    iam   = var.endpoint
    sts   = var.endpoint
  }
}

data "aws_vpc" "default" {
  default = true
}

data "aws_subnets" "default" {
  filter {
    name   = "default-for-az"
    values = ["true"]
  }
}

resource "aws_security_group" "web" {
  name   = var.name
  vpc_id = data.aws_vpc.default.id
}

resource "aws_lb" "web" {
  name                       = var.name
  subnets                    = data.aws_subnets.default.ids
  security_groups            = [aws_security_group.web.id]
  drop_invalid_header_fields = true
}

resource "aws_lb_target_group" "plain" {
  name     = "${var.name}-plain"
  port     = 80
  protocol = "HTTP"
  vpc_id   = data.aws_vpc.default.id
}

resource "aws_lb_target_group" "sticky" {
  name                 = "${var.name}-sticky"
  port                 = 8000
  protocol             = "HTTP"
  target_type          = "ip"
  vpc_id               = data.aws_vpc.default.id
  deregistration_delay = var.changed ? 5 : 10

  health_check {
    path     = var.changed ? "/ready" : "/up"
    interval = 10
    matcher  = "200-299"
  }

  stickiness {
    type            = "lb_cookie"
    cookie_duration = 600
  }
}

resource "aws_lb_target_group_attachment" "address" {
  target_group_arn = aws_lb_target_group.sticky.arn
  target_id        = "172.31.0.200"
}

resource "aws_lb_listener" "http" {
  load_balancer_arn = aws_lb.web.arn
  port              = var.changed ? 8081 : 8080
  protocol          = "HTTP"

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.plain.arn
  }
}

resource "aws_lb_listener_rule" "weighted" {
  listener_arn = aws_lb_listener.http.arn
  priority     = var.changed ? 5 : 10

  action {
    type = "forward"

    forward {
      target_group {
        arn = aws_lb_target_group.plain.arn
      }
      target_group {
        arn    = aws_lb_target_group.sticky.arn
        weight = var.changed ? 3 : 2
      }
    }
  }

  condition {
    path_pattern {
      values = ["/api/*"]
    }
  }

  condition {
    query_string {
      value = "beta"
    }
  }
}

resource "aws_lb_listener_rule" "redirect" {
  listener_arn = aws_lb_listener.http.arn
  priority     = 20

  action {
    type = "redirect"

    redirect {
      host        = "www.#{host}"
      status_code = "HTTP_301"
    }
  }

  condition {
    host_header {
      values = ["example.com"]
    }
  }
}

# Terraform chooses the next free priority.
resource "aws_lb_listener_rule" "fixed" {
  listener_arn = aws_lb_listener.http.arn
  depends_on   = [aws_lb_listener_rule.redirect]

  action {
    type = "fixed-response"

    fixed_response {
      content_type = "text/plain"
      message_body = "Closed"
      status_code  = "503"
    }
  }

  condition {
    http_header {
      http_header_name = "X-Stage"
      values           = ["closed"]
    }
  }

  condition {
    source_ip {
      values = ["192.0.2.0/24"]
    }
  }
}
