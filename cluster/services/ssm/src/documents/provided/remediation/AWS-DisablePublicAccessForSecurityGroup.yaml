schemaVersion: "0.3"
description: Removes the rules that open SSH or RDP to all addresses. A step fails harmlessly if its rule is absent.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  GroupId:
    type: String
    description: The id of the security group.
  IpAddressToBlock:
    type: String
    description: A further IPv4 range whose rules for these ports are removed, as 192.0.2.1/32.
    default: ""
    allowedPattern: "^[0-9.]+/[0-9]+$"
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use. Without one, they have the caller's permissions.
    default: ""
mainSteps:
  - name: RevokeSshIpv4
    action: aws:executeAwsApi
    onFailure: Continue
    isCritical: false
    inputs:
      Service: ec2
      Api: RevokeSecurityGroupIngress
      GroupId: "{{ GroupId }}"
      IpPermissions: [{IpProtocol: tcp, FromPort: 22, ToPort: 22, IpRanges: [{CidrIp: "0.0.0.0/0"}]}]
  - name: RevokeSshIpv6
    action: aws:executeAwsApi
    onFailure: Continue
    isCritical: false
    inputs:
      Service: ec2
      Api: RevokeSecurityGroupIngress
      GroupId: "{{ GroupId }}"
      IpPermissions: [{IpProtocol: tcp, FromPort: 22, ToPort: 22, Ipv6Ranges: [{CidrIpv6: "::/0"}]}]
  - name: RevokeRdpIpv4
    action: aws:executeAwsApi
    onFailure: Continue
    isCritical: false
    inputs:
      Service: ec2
      Api: RevokeSecurityGroupIngress
      GroupId: "{{ GroupId }}"
      IpPermissions: [{IpProtocol: tcp, FromPort: 3389, ToPort: 3389, IpRanges: [{CidrIp: "0.0.0.0/0"}]}]
  - name: RevokeRdpIpv6
    action: aws:executeAwsApi
    onFailure: Continue
    isCritical: false
    inputs:
      Service: ec2
      Api: RevokeSecurityGroupIngress
      GroupId: "{{ GroupId }}"
      IpPermissions: [{IpProtocol: tcp, FromPort: 3389, ToPort: 3389, Ipv6Ranges: [{CidrIpv6: "::/0"}]}]
  - name: ChooseRange
    action: aws:branch
    inputs:
      Choices: [{NextStep: VerifyIpv4, Variable: "{{ IpAddressToBlock }}", StringEquals: ""}]
      Default: RevokeSshRange
  - name: RevokeSshRange
    action: aws:executeAwsApi
    onFailure: Continue
    isCritical: false
    inputs:
      Service: ec2
      Api: RevokeSecurityGroupIngress
      GroupId: "{{ GroupId }}"
      IpPermissions:
        - {IpProtocol: tcp, FromPort: 22, ToPort: 22, IpRanges: [{CidrIp: "{{ IpAddressToBlock }}"}]}
  - name: RevokeRdpRange
    action: aws:executeAwsApi
    onFailure: Continue
    isCritical: false
    inputs:
      Service: ec2
      Api: RevokeSecurityGroupIngress
      GroupId: "{{ GroupId }}"
      IpPermissions:
        - {IpProtocol: tcp, FromPort: 3389, ToPort: 3389, IpRanges: [{CidrIp: "{{ IpAddressToBlock }}"}]}
  - name: VerifyIpv4
    action: aws:assertAwsResourceProperty
    inputs:
      Service: ec2
      Api: DescribeSecurityGroups
      GroupIds: ["{{ GroupId }}"]
      PropertySelector: "$..IpPermissions[?(@.IpProtocol == 'tcp' && @.FromPort == @.ToPort && (@.ToPort == 22 || @.ToPort == 3389))].IpRanges[?(@.CidrIp == '0.0.0.0/0' || @.CidrIp == '{{ IpAddressToBlock }}')].length()"
      DesiredValues: ["0"]
  - name: VerifyIpv6
    action: aws:assertAwsResourceProperty
    inputs:
      Service: ec2
      Api: DescribeSecurityGroups
      GroupIds: ["{{ GroupId }}"]
      PropertySelector: "$..IpPermissions[?(@.IpProtocol == 'tcp' && @.FromPort == @.ToPort && (@.ToPort == 22 || @.ToPort == 3389))].Ipv6Ranges[?(@.CidrIpv6 == '::/0')].length()"
      DesiredValues: ["0"]
