schemaVersion: "0.3"
description: Removes all rules of a VPC's default security group.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  GroupId:
    type: String
    description: The id of the security group.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: RequireDefaultGroup
    action: aws:assertAwsResourceProperty
    inputs:
      Service: ec2
      Api: DescribeSecurityGroups
      GroupIds: ["{{ GroupId }}"]
      PropertySelector: $.SecurityGroups[0].GroupName
      DesiredValues: [default]
  - name: Find
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: DescribeSecurityGroups
      GroupIds: ["{{ GroupId }}"]
    outputs:
      - {Name: Ingress, Selector: "$.SecurityGroups[0].IpPermissions", Type: MapList}
      - {Name: IngressCount, Selector: "$.SecurityGroups[0].IpPermissions.length()", Type: Integer}
      - {Name: Egress, Selector: "$.SecurityGroups[0].IpPermissionsEgress", Type: MapList}
      - {Name: EgressCount, Selector: "$.SecurityGroups[0].IpPermissionsEgress.length()", Type: Integer}
  - name: ChooseIngress
    action: aws:branch
    inputs:
      Choices: [{NextStep: ChooseEgress, Variable: "{{ Find.IngressCount }}", NumericEquals: 0}]
      Default: RevokeIngress
  - name: RevokeIngress
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: RevokeSecurityGroupIngress
      GroupId: "{{ GroupId }}"
      IpPermissions: "{{ Find.Ingress }}"
  - name: ChooseEgress
    action: aws:branch
    inputs:
      Choices: [{NextStep: VerifyRules, Variable: "{{ Find.EgressCount }}", NumericEquals: 0}]
      Default: RevokeEgress
  - name: RevokeEgress
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: RevokeSecurityGroupEgress
      GroupId: "{{ GroupId }}"
      IpPermissions: "{{ Find.Egress }}"
  - name: VerifyRules
    action: aws:assertAwsResourceProperty
    inputs:
      Service: ec2
      Api: DescribeSecurityGroups
      GroupIds: ["{{ GroupId }}"]
      PropertySelector: $..IpProtocol.length()
      DesiredValues: ["0"]
