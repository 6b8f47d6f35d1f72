# Tables with every argument that the region supports.

resource "aws_dynamodb_table" "orders" {
  name                        = "${var.name}-orders"
  billing_mode                = "PROVISIONED"
  read_capacity               = var.changed ? 7 : 5
  write_capacity              = 5
  table_class                 = "STANDARD"
  deletion_protection_enabled = false
  hash_key                    = "customer"
  range_key                   = "placed"

  attribute {
    name = "customer"
    type = "S"
  }

  attribute {
    name = "placed"
    type = "N"
  }

  attribute {
    name = "total"
    type = "N"
  }

  attribute {
    name = "state"
    type = "S"
  }

  global_secondary_index {
    name            = "by-state"
    hash_key        = "state"
    range_key       = "placed"
    projection_type = "ALL"
    read_capacity   = var.changed ? 4 : 3
    write_capacity  = 3
  }

  # Made while the table is there, and deleted again with the next change.
  dynamic "global_secondary_index" {
    for_each = var.changed ? ["by-time"] : []
    content {
      name            = global_secondary_index.value
      hash_key        = "placed"
      projection_type = "KEYS_ONLY"
      read_capacity   = 1
      write_capacity  = 1
    }
  }

  local_secondary_index {
    name               = "by-total"
    range_key          = "total"
    projection_type    = "INCLUDE"
    non_key_attributes = ["note"]
  }

  point_in_time_recovery {
    enabled = var.changed
  }

  tags = {
    Team = var.changed ? "billing" : "sales"
  }
}

resource "aws_dynamodb_table" "sessions" {
  name         = "${var.name}-sessions"
  billing_mode = "PAY_PER_REQUEST"
  hash_key     = "id"

  attribute {
    name = "id"
    type = "B"
  }

  attribute {
    name = "user"
    type = "S"
  }

  stream_enabled   = true
  stream_view_type = var.changed ? "NEW_IMAGE" : "NEW_AND_OLD_IMAGES"

  dynamic "server_side_encryption" {
    for_each = var.changed ? aws_kms_key.data[*].arn : []
    content {
      enabled     = true
      kms_key_arn = server_side_encryption.value
    }
  }

  ttl {
    attribute_name = "expires"
    enabled        = true
  }

  point_in_time_recovery {
    enabled                 = true
    recovery_period_in_days = var.changed ? 7 : 14
  }

  on_demand_throughput {
    max_read_request_units  = var.changed ? 200 : 100
    max_write_request_units = 50
  }

  global_secondary_index {
    name            = "by-user"
    hash_key        = "user"
    projection_type = "KEYS_ONLY"

    on_demand_throughput {
      max_read_request_units  = 30
      max_write_request_units = var.changed ? 60 : 50
    }
  }
}
