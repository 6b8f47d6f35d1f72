resource "aws_ssm_document" "command_json" {
  name          = "${var.name}-command-json"
  document_type = "Command"
  target_type   = "/AWS::EC2::Instance"
  tags          = { revision = var.changed ? "2" : "1" }
  content = jsonencode({
    schemaVersion = "2.2"
    description   = var.changed ? "Greets twice." : "Greets."
    parameters    = { Word = { type = "String", default = "hello", allowedPattern = "^[a-z]+$" } }
    mainSteps = [{
      name   = "greet"
      action = "aws:runShellScript"
      inputs = { runCommand = var.changed ? ["echo {{ Word }}", "echo {{ Word }}"] : ["echo {{ Word }}"] }
    }]
  })
}

resource "aws_ssm_document" "command_yaml" {
  name            = "${var.name}-command-yaml"
  document_type   = "Command"
  document_format = "YAML"
  content         = <<-END
    schemaVersion: '2.2'
    # A comment is stored too.
    mainSteps:
      - name: report
        action: aws:runShellScript
        inputs:
          runCommand:
            - ${var.changed ? "uptime" : "date"}
  END
}

resource "aws_ssm_document" "automation_yaml" {
  name            = "${var.name}-automation-yaml"
  document_type   = "Automation"
  document_format = "YAML"
  content         = <<-END
    schemaVersion: '0.3'
    parameters:
      InstanceId:
        type: String
    mainSteps:
      - name: report
        action: aws:runCommand
        maxAttempts: ${var.changed ? 2 : 1}
        inputs:
          DocumentName: ${aws_ssm_document.command_yaml.name}
          InstanceIds: ['{{ InstanceId }}']
  END
}

resource "aws_ssm_document" "automation_json" {
  name          = "${var.name}-automation-json"
  document_type = "Automation"
  content = jsonencode({
    schemaVersion = "0.3"
    mainSteps     = [{ name = "wait", action = "aws:sleep", inputs = { Duration = "PT1S" } }]
  })
}

resource "aws_ssm_association" "greet" {
  name                = aws_ssm_document.command_json.name
  association_name    = "${var.name}-greet"
  schedule_expression = var.changed ? "cron(0 2 ? * SUN *)" : "rate(1 day)"
  compliance_severity = var.changed ? "HIGH" : "LOW"
  max_concurrency     = "10%"
  max_errors          = "1"
  parameters          = { Word = var.changed ? "goodbye" : "welcome" }

  targets {
    key    = "tag:stack"
    values = [var.name]
  }
}
