# Redis with a replica, memcached, and DAX, each with groups of its own.

resource "aws_elasticache_subnet_group" "inner" {
  count       = var.caches ? 1 : 0
  name        = "${var.name}-inner"
  description = "of a test"
  subnet_ids  = ["subnet-0a1b2c3d", "subnet-0a1b2c3e"]
  tags        = { purpose = var.changed ? "changed" : "first" }
}

resource "aws_elasticache_parameter_group" "pages" {
  count       = var.caches ? 1 : 0
  name        = "${var.name}-pages"
  family      = "redis7"
  description = "of a test"

  parameter {
    name  = "maxmemory-policy"
    value = var.changed ? "allkeys-lfu" : "allkeys-lru"
  }
}

resource "aws_elasticache_replication_group" "pages" {
  count                      = var.caches ? 1 : 0
  replication_group_id       = "${var.name}-pages"
  description                = var.changed ? "changed" : "first"
  engine                     = "redis"
  engine_version             = "7.0"
  node_type                  = "cache.t3.micro"
  num_cache_clusters         = 2
  automatic_failover_enabled = true
  transit_encryption_enabled = true
  at_rest_encryption_enabled = true
  kms_key_id                 = one(aws_kms_key.data[*].arn)
  auth_token                 = "a-token-of-16-chars"
  parameter_group_name       = aws_elasticache_parameter_group.pages[0].name
  subnet_group_name          = aws_elasticache_subnet_group.inner[0].name
  apply_immediately          = true
  tags                       = { purpose = var.changed ? "changed" : "first" }

  multi_az_enabled            = true
  preferred_cache_cluster_azs = ["${var.region}a", "${var.region}b"]
  transit_encryption_mode     = "required"
  maintenance_window          = "tue:06:00-tue:07:00"
  snapshot_window             = "01:00-02:00"
  snapshot_retention_limit    = var.changed ? 3 : 0
  auto_minor_version_upgrade  = false
  notification_topic_arn      = aws_sns_topic.caches[0].arn

  log_delivery_configuration {
    destination      = "${var.name}-slow"
    destination_type = "cloudwatch-logs"
    log_format       = var.changed ? "text" : "json"
    log_type         = "slow-log"
  }
}

resource "aws_sns_topic" "caches" {
  count = var.caches ? 1 : 0
  name  = "${var.name}-caches"
}

resource "aws_elasticache_replication_group" "carts" {
  count                      = var.caches ? 1 : 0
  replication_group_id       = "${var.name}-carts"
  description                = "in shards"
  engine                     = "redis"
  engine_version             = "7.0"
  node_type                  = "cache.t3.micro"
  parameter_group_name       = "default.redis7.cluster.on"
  num_node_groups            = var.changed ? 3 : 2
  replicas_per_node_group    = 1
  automatic_failover_enabled = true
  apply_immediately          = true
}

resource "aws_elasticache_user" "keeper" {
  count         = var.caches ? 1 : 0
  user_id       = "${var.name}-keeper"
  user_name     = "default"
  engine        = "redis"
  access_string = var.changed ? "on ~pages:* +@read" : "on ~* +@all"
  passwords     = ["a-password-of-16-chars"]
}

resource "aws_elasticache_user_group" "team" {
  count         = var.caches ? 1 : 0
  user_group_id = "${var.name}-team"
  engine        = "redis"
  user_ids      = [aws_elasticache_user.keeper[0].user_id]
}

resource "aws_elasticache_replication_group" "guarded" {
  count                      = var.caches ? 1 : 0
  replication_group_id       = "${var.name}-guarded"
  description                = "with users"
  engine                     = "redis"
  engine_version             = "7.0"
  node_type                  = "cache.t3.micro"
  num_cache_clusters         = 1
  transit_encryption_enabled = true
  user_group_ids             = [aws_elasticache_user_group.team[0].user_group_id]
  apply_immediately          = true
}

resource "aws_elasticache_cluster" "sessions" {
  count           = var.caches ? 1 : 0
  cluster_id      = "${var.name}-sessions"
  engine          = "memcached"
  node_type       = "cache.t3.micro"
  num_cache_nodes = var.changed ? 2 : 1
  az_mode         = "single-az"
  tags            = { purpose = var.changed ? "changed" : "first" }
}

resource "aws_elasticache_cluster" "single" {
  count                  = var.caches ? 1 : 0
  cluster_id             = "${var.name}-single"
  engine                 = "redis"
  engine_version         = "7.0"
  node_type              = "cache.t3.micro"
  num_cache_nodes        = 1
  port                   = 6379
  parameter_group_name   = "default.redis7"
  availability_zone      = "${var.region}b"
  notification_topic_arn = aws_sns_topic.caches[0].arn
  apply_immediately      = true
}

resource "aws_iam_role" "dax" {
  count = var.caches ? 1 : 0
  name  = "${var.name}-dax"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "dax.amazonaws.com" } }]
  })
}

resource "aws_dax_cluster" "items" {
  count              = var.caches ? 1 : 0
  cluster_name       = "${substr(var.name, 0, 12)}-dax"
  iam_role_arn       = aws_iam_role.dax[0].arn
  node_type          = "dax.r5.large"
  replication_factor = var.changed ? 2 : 1
  tags               = { purpose = var.changed ? "changed" : "first" }

  description            = var.changed ? "changed" : "first"
  availability_zones     = ["${var.region}c"]
  maintenance_window     = "tue:06:00-tue:07:00"
  notification_topic_arn = aws_sns_topic.caches[0].arn

  server_side_encryption {
    enabled = true
  }
}
