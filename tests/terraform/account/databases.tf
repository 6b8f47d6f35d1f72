# A database with parameters of its own, a read replica, and a snapshot. Terraform itself waits for more than a minute for each.

resource "aws_db_subnet_group" "inner" {
  count       = var.databases ? 1 : 0
  name        = "${var.name}-inner"
  description = "of a test"
  subnet_ids  = ["subnet-0a1b2c3d", "subnet-0a1b2c3e"]
  tags        = { purpose = var.changed ? "changed" : "first" }
}

resource "aws_db_parameter_group" "orders" {
  count       = var.databases ? 1 : 0
  name        = "${var.name}-orders"
  family      = "postgres15"
  description = "of a test"

  parameter {
    name  = "work_mem"
    value = var.changed ? "16384" : "8192"
  }

  parameter {
    name         = "max_connections"
    value        = "120"
    apply_method = "pending-reboot"
  }
}

resource "aws_db_instance" "orders" {
  count                   = var.databases ? 1 : 0
  identifier              = "${var.name}-orders"
  engine                  = "postgres"
  engine_version          = "15"
  instance_class          = "db.t3.micro"
  allocated_storage       = 20
  db_name                 = "shop"
  username                = "app"
  backup_retention_period = 1
  parameter_group_name    = aws_db_parameter_group.orders[0].name
  db_subnet_group_name    = aws_db_subnet_group.inner[0].name
  skip_final_snapshot     = true
  tags                    = { purpose = var.changed ? "changed" : "first" }

  # These are only stored and returned.
  storage_type                    = "gp3"
  max_allocated_storage           = var.changed ? 0 : 100
  enabled_cloudwatch_logs_exports = var.changed ? ["upgrade"] : ["postgresql", "upgrade"]
  ca_cert_identifier              = "rds-ca-ecc384-g1"
  engine_lifecycle_support        = "open-source-rds-extended-support-disabled"
  availability_zone               = "${var.region}b"

  # In a secret.
  manage_master_user_password = true
}

resource "aws_sns_topic" "failovers" {
  count = var.databases ? 1 : 0
  name  = "${var.name}-failovers"
}

resource "aws_db_event_subscription" "failovers" {
  count            = var.databases ? 1 : 0
  name             = "${var.name}-failovers"
  sns_topic        = aws_sns_topic.failovers[0].arn
  source_type      = "db-instance"
  source_ids       = [aws_db_instance.orders[0].identifier]
  event_categories = var.changed ? ["availability", "failover"] : ["failover"]
}

resource "aws_db_instance" "reports" {
  count               = var.databases ? 1 : 0
  identifier          = "${var.name}-reports"
  replicate_source_db = aws_db_instance.orders[0].identifier
  instance_class      = "db.t3.micro"
  skip_final_snapshot = true
}

resource "aws_db_snapshot" "orders" {
  count                  = var.databases ? 1 : 0
  db_instance_identifier = aws_db_instance.orders[0].identifier
  db_snapshot_identifier = "${var.name}-first"
  tags                   = { purpose = var.changed ? "changed" : "first" }
}
