schemaVersion: "0.3"
description: Makes a trail deliver digest files.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  TrailName:
    type: String
    description: The name or ARN of the trail.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: UpdateTrail
    action: aws:executeAwsApi
    inputs:
      Service: cloudtrail
      Api: UpdateTrail
      Name: "{{ TrailName }}"
      EnableLogFileValidation: true
  - name: VerifyValidation
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 600
    inputs:
      Service: cloudtrail
      Api: GetTrail
      Name: "{{ TrailName }}"
      PropertySelector: $.Trail.LogFileValidationEnabled
      DesiredValues: ["true"]
