resource "aws_iam_role" "window" {
  name = "${var.name}-window"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ssm.amazonaws.com" } }]
  })
}

resource "aws_ssm_maintenance_window" "weekly" {
  name              = var.name
  description       = "Patches the databases."
  schedule          = var.changed ? "cron(30 3 ? * SAT *)" : "cron(0 2 ? * SUN *)"
  schedule_timezone = "Europe/Berlin"
  start_date        = "2090-01-01T00:00:00Z"
  duration          = var.changed ? 4 : 3
  cutoff            = 1
  tags              = { revision = var.changed ? "2" : "1" }
}

resource "aws_ssm_maintenance_window_target" "databases" {
  window_id         = aws_ssm_maintenance_window.weekly.id
  name              = "databases"
  description       = "The patch group."
  resource_type     = "INSTANCE"
  owner_information = var.changed ? "operations" : "shop"

  targets {
    key    = "tag:Patch Group"
    values = [aws_ssm_patch_group.databases.patch_group]
  }
}

resource "aws_ssm_maintenance_window_task" "patch" {
  window_id       = aws_ssm_maintenance_window.weekly.id
  name            = "patch"
  task_type       = "RUN_COMMAND"
  task_arn        = "AWS-RunPatchBaseline"
  priority        = 1
  max_concurrency = var.changed ? "50%" : "2"
  max_errors      = "1"

  targets {
    key    = "WindowTargetIds"
    values = [aws_ssm_maintenance_window_target.databases.id]
  }

  task_invocation_parameters {
    run_command_parameters {
      comment         = "weekly"
      timeout_seconds = 600

      parameter {
        name   = "Operation"
        values = [var.changed ? "Install" : "Scan"]
      }
    }
  }
}

resource "aws_ssm_maintenance_window_task" "report" {
  window_id        = aws_ssm_maintenance_window.weekly.id
  task_type        = "AUTOMATION"
  task_arn         = aws_ssm_document.automation_yaml.name
  service_role_arn = aws_iam_role.window.arn
  priority         = var.changed ? 3 : 2
  max_concurrency  = "1"
  max_errors       = "0"
  cutoff_behavior  = "CANCEL_TASK"

  targets {
    key    = "WindowTargetIds"
    values = [aws_ssm_maintenance_window_target.databases.id]
  }

  task_invocation_parameters {
    automation_parameters {
      document_version = "$LATEST"

      parameter {
        name   = "InstanceId"
        values = ["{{RESOURCE_ID}}"]
      }
    }
  }
}
