resource "aws_ssm_patch_baseline" "debian" {
  name                              = var.name
  description                       = var.changed ? "Security updates, and two more." : "Security updates."
  operating_system                  = "DEBIAN"
  approved_patches                  = var.changed ? ["curl", "wget"] : ["curl"]
  approved_patches_compliance_level = "HIGH"
  rejected_patches                  = ["postgresql-15"]
  tags                              = { revision = var.changed ? "2" : "1" }

  global_filter {
    key    = "PRODUCT"
    values = ["Debian12"]
  }

  approval_rule {
    approve_after_days = 0
    compliance_level   = var.changed ? "CRITICAL" : "MEDIUM"

    patch_filter {
      key    = "PRIORITY"
      values = ["Required", "Important"]
    }
  }
}

resource "aws_ssm_patch_group" "databases" {
  baseline_id = aws_ssm_patch_baseline.debian.id
  patch_group = var.name
}
