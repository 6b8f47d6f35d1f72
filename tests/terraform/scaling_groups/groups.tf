locals {
  image = "ami-0deb1a00000000012"
}

data "aws_vpc" "default" {
  default = true
}

data "aws_subnets" "default" {
  filter {
    name   = "vpc-id"
    values = [data.aws_vpc.default.id]
  }
}

resource "aws_launch_template" "web" {
  name_prefix            = var.name
  image_id               = local.image
  instance_type          = var.changed ? "t3.micro" : "t3.nano"
  user_data              = base64encode("#!/bin/sh\n")
  update_default_version = true

  block_device_mappings {
    device_name = "/dev/xvda"
    ebs {
      volume_size = 9
    }
  }

  network_interfaces {
    associate_public_ip_address = false
  }

  metadata_options {
    http_tokens = "required"
  }

  tag_specifications {
    resource_type = "volume"
    tags          = { role = "web" }
  }
}

resource "aws_lb_target_group" "web" {
  name_prefix = "web"
  port        = 80
  protocol    = "HTTP"
  vpc_id      = data.aws_vpc.default.id
}

resource "aws_autoscaling_group" "web" {
  name                 = "${var.name}-web"
  min_size             = 1
  max_size             = var.changed ? 3 : 2
  vpc_zone_identifier  = data.aws_subnets.default.ids
  enabled_metrics      = ["GroupInServiceInstances"]
  suspended_processes  = var.changed ? ["AZRebalance"] : []
  termination_policies = ["OldestLaunchTemplate", "Default"]

  launch_template {
    id      = aws_launch_template.web.id
    version = aws_launch_template.web.latest_version
  }

  instance_refresh {
    strategy = "Rolling"
    preferences {
      instance_warmup = 0
    }
  }

  tag {
    key                 = "stack"
    value               = var.name
    propagate_at_launch = true
  }
}

resource "aws_autoscaling_attachment" "web" {
  autoscaling_group_name = aws_autoscaling_group.web.name
  lb_target_group_arn    = aws_lb_target_group.web.arn
}

resource "aws_autoscaling_policy" "cpu" {
  name                   = "cpu"
  autoscaling_group_name = aws_autoscaling_group.web.name
  policy_type            = "TargetTrackingScaling"

  target_tracking_configuration {
    target_value = var.changed ? 70 : 60
    predefined_metric_specification {
      predefined_metric_type = "ASGAverageCPUUtilization"
    }
  }
}

resource "aws_launch_configuration" "workers" {
  name_prefix   = var.name
  image_id      = local.image
  instance_type = "t3.nano"
  user_data     = "#!/bin/sh\n"

  root_block_device {
    volume_size = 9
  }
}

resource "aws_autoscaling_group" "workers" {
  name                 = "${var.name}-workers"
  min_size             = 0
  max_size             = 1
  availability_zones   = ["us-east-1a", "us-east-1b"]
  launch_configuration = aws_launch_configuration.workers.name
  force_delete         = true
}

resource "aws_autoscaling_policy" "simple" {
  name                   = "simple"
  autoscaling_group_name = aws_autoscaling_group.workers.name
  adjustment_type        = "ChangeInCapacity"
  scaling_adjustment     = 1
  cooldown               = 60
}

resource "aws_autoscaling_policy" "steps" {
  name                   = "steps"
  autoscaling_group_name = aws_autoscaling_group.workers.name
  policy_type            = "StepScaling"
  adjustment_type        = "ChangeInCapacity"

  step_adjustment {
    metric_interval_upper_bound = 0
    scaling_adjustment          = -1
  }
}

resource "aws_autoscaling_schedule" "night" {
  scheduled_action_name  = "night"
  autoscaling_group_name = aws_autoscaling_group.workers.name
  recurrence             = "0 22 * * 1-5"
  time_zone              = "Europe/Berlin"
  min_size               = 0
  max_size               = 1
  desired_capacity       = 0
}

resource "aws_autoscaling_lifecycle_hook" "drain" {
  name                   = "drain"
  autoscaling_group_name = aws_autoscaling_group.workers.name
  lifecycle_transition   = "autoscaling:EC2_INSTANCE_TERMINATING"
  heartbeat_timeout      = 60
}

resource "aws_sns_topic" "events" {
  name = var.name
}

resource "aws_autoscaling_notification" "events" {
  group_names   = [aws_autoscaling_group.web.name]
  notifications = ["autoscaling:EC2_INSTANCE_LAUNCH", "autoscaling:EC2_INSTANCE_TERMINATE"]
  topic_arn     = aws_sns_topic.events.arn
}
