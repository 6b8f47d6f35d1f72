schemaVersion: "0.3"
description: Makes an instance's metadata service require tokens.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  InstanceId:
    type: String
    description: The id of the instance.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: RequireTokens
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: ModifyInstanceMetadataOptions
      InstanceId: "{{ InstanceId }}"
      HttpTokens: required
  - name: VerifyTokens
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 600
    inputs:
      Service: ec2
      Api: DescribeInstances
      InstanceIds: ["{{ InstanceId }}"]
      PropertySelector: $.Reservations[0].Instances[0].MetadataOptions.HttpTokens
      DesiredValues: [required]
