schemaVersion: "0.3"
description: Releases an Elastic IP address.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  AllocationId:
    type: String
    description: The allocation id of the address.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use. Without one, they have the caller's permissions.
    default: ""
mainSteps:
  - name: ReleaseAddress
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: ReleaseAddress
      AllocationId: "{{ AllocationId }}"
