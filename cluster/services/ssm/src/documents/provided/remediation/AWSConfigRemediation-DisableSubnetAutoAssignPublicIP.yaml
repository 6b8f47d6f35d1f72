schemaVersion: "0.3"
description: Stops a subnet's new instances from getting a public address.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  SubnetId:
    type: String
    description: The id of the subnet.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: ModifySubnet
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: ModifySubnetAttribute
      SubnetId: "{{ SubnetId }}"
      MapPublicIpOnLaunch: {Value: false}
  - name: VerifySubnet
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 600
    inputs:
      Service: ec2
      Api: DescribeSubnets
      SubnetIds: ["{{ SubnetId }}"]
      PropertySelector: $.Subnets[0].MapPublicIpOnLaunch
      DesiredValues: ["false"]
