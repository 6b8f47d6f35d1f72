# A bucket that reports new objects to a topic.

resource "aws_sns_topic" "uploads" {
  count = var.objects && var.notifications ? 1 : 0
  name  = "${var.name}-uploads"

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { Service = "s3.amazonaws.com" }
      Action    = "SNS:Publish"
      Resource  = "arn:aws:sns:*:*:${var.name}-uploads"
      Condition = { ArnLike = { "aws:SourceArn" = aws_s3_bucket.files[0].arn } }
    }]
  })
}

resource "aws_s3_bucket_notification" "files" {
  count  = var.objects && var.notifications ? 1 : 0
  bucket = aws_s3_bucket.files[0].id

  topic {
    topic_arn     = aws_sns_topic.uploads[0].arn
    events        = var.changed ? ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"] : ["s3:ObjectCreated:*"]
    filter_prefix = "settings/"
    filter_suffix = var.changed ? ".json" : null
  }
}
