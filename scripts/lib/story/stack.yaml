AWSTemplateFormatVersion: "2010-09-09"
Description: The shop's network, database, table, buckets, topics and roles

Resources:
  # One subnet in each zone. Only the shop's instances can reach the data.
  Vpc:
    Type: AWS::EC2::VPC
    Properties: {CidrBlock: 10.0.0.0/16, EnableDnsHostnames: true}
  Gateway:
    Type: AWS::EC2::InternetGateway
  GatewayAttachment:
    Type: AWS::EC2::VPCGatewayAttachment
    Properties: {VpcId: !Ref Vpc, InternetGatewayId: !Ref Gateway}
  SubnetA:
    Type: AWS::EC2::Subnet
    Properties: {VpcId: !Ref Vpc, CidrBlock: 10.0.1.0/24, AvailabilityZone: !Select [0, !GetAZs ""]}
  SubnetB:
    Type: AWS::EC2::Subnet
    Properties: {VpcId: !Ref Vpc, CidrBlock: 10.0.2.0/24, AvailabilityZone: !Select [1, !GetAZs ""]}
  SubnetC:
    Type: AWS::EC2::Subnet
    Properties: {VpcId: !Ref Vpc, CidrBlock: 10.0.3.0/24, AvailabilityZone: !Select [2, !GetAZs ""]}
  Routes:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Vpc}
  DefaultRoute:
    Type: AWS::EC2::Route
    DependsOn: GatewayAttachment
    Properties: {RouteTableId: !Ref Routes, DestinationCidrBlock: 0.0.0.0/0, GatewayId: !Ref Gateway}
  RoutesA:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {RouteTableId: !Ref Routes, SubnetId: !Ref SubnetA}
  RoutesB:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {RouteTableId: !Ref Routes, SubnetId: !Ref SubnetB}
  RoutesC:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {RouteTableId: !Ref Routes, SubnetId: !Ref SubnetC}
  WebGroup:
    Type: AWS::EC2::SecurityGroup
    Properties: {VpcId: !Ref Vpc, GroupDescription: Instances of the shop}
  DataGroup:
    Type: AWS::EC2::SecurityGroup
    Properties:
      VpcId: !Ref Vpc
      GroupDescription: Databases and caches
      SecurityGroupIngress:
        # Each database, cache and DAX node has a port of its own.
        - {IpProtocol: tcp, FromPort: 1024, ToPort: 65535, SourceSecurityGroupId: !Ref WebGroup}
  DatabaseSubnets:
    Type: AWS::RDS::DBSubnetGroup
    Properties: {DBSubnetGroupDescription: All zones, SubnetIds: [!Ref SubnetA, !Ref SubnetB, !Ref SubnetC]}
  CacheSubnets:
    Type: AWS::ElastiCache::SubnetGroup
    Properties: {Description: All zones, SubnetIds: [!Ref SubnetA, !Ref SubnetB, !Ref SubnetC]}
  DaxSubnets:
    Type: AWS::DAX::SubnetGroup
    Properties: {SubnetIds: [!Ref SubnetA, !Ref SubnetB, !Ref SubnetC]}

  # The data.
  DatabaseKey:
    Type: AWS::KMS::Key
    Properties: {Description: Encrypts the database, EnableKeyRotation: true}
  Database:
    Type: AWS::RDS::DBInstance
    Properties:
      DBInstanceIdentifier: shop
      Engine: postgres
      DBInstanceClass: db.t3.micro
      AllocatedStorage: "20"
      DBName: shop
      MasterUsername: app
      ManageMasterUserPassword: true
      MultiAZ: true
      StorageEncrypted: true
      KmsKeyId: !GetAtt DatabaseKey.Arn
      DBSubnetGroupName: !Ref DatabaseSubnets
      VPCSecurityGroups: [!Ref DataGroup]
  Carts:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: carts
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions: [{AttributeName: id, AttributeType: S}]
      KeySchema: [{AttributeName: id, KeyType: HASH}]
  Backends:
    Type: AWS::SSM::Parameter
    Properties:
      Name: /shop/backends
      Type: String
      Value: !Sub '{"primary": "${Database.Endpoint.Address}:${Database.Endpoint.Port}"}'
  Archive:
    Type: AWS::S3::Bucket
  Alerts:
    Type: AWS::SNS::Topic
  Compliance:
    Type: AWS::SNS::Topic

  # Each role has only what its chapter uses.
  WebRole:
    Type: AWS::IAM::Role
    Properties:
      RoleName: shop-web
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: ec2.amazonaws.com}, Action: "sts:AssumeRole"}]
      ManagedPolicyArns: ["arn:aws:iam::aws:policy/AWSElasticBeanstalkWebTier"]
      Policies:
        - PolicyName: shop
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: "secretsmanager:GetSecretValue", Resource: !GetAtt Database.MasterUserSecret.SecretArn}
              - Effect: Allow
                Action: ssm:GetParameter
                Resource: !Sub "arn:aws:ssm:${AWS::Region}:${AWS::AccountId}:parameter${Backends}"
              - {Effect: Allow, Action: ["dynamodb:GetItem", "dynamodb:PutItem"], Resource: !GetAtt Carts.Arn}
              - {Effect: Allow, Action: "dax:*", Resource: !Sub "arn:aws:dax:${AWS::Region}:${AWS::AccountId}:cache/carts"}
  WebProfile:
    Type: AWS::IAM::InstanceProfile
    Properties: {Roles: [!Ref WebRole]}
  DaxRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: dax.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: carts
          PolicyDocument:
            Version: "2012-10-17"
            Statement: [{Effect: Allow, Action: "dynamodb:*", Resource: !GetAtt Carts.Arn}]
  RecorderRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: config.amazonaws.com}, Action: "sts:AssumeRole"}]
      ManagedPolicyArns: ["arn:aws:iam::aws:policy/service-role/AWS_ConfigRole"]
      Policies:
        - PolicyName: deliver
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: "s3:PutObject", Resource: !Sub "${Archive.Arn}/AWSLogs/*"}
              - {Effect: Allow, Action: "sns:Publish", Resource: !Ref Compliance}
  ManagedRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: ec2.amazonaws.com}, Action: "sts:AssumeRole"}]
      ManagedPolicyArns: ["arn:aws:iam::aws:policy/AmazonSSMManagedInstanceCore"]
  ManagedProfile:
    Type: AWS::IAM::InstanceProfile
    Properties: {Roles: [!Ref ManagedRole]}
  RunbookRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: ssm.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: patch
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: "sns:Publish", Resource: !Ref Alerts}
              - Effect: Allow
                Resource: "*"
                Action: ["ssm:SendCommand", "ssm:ListCommand*", "ssm:DescribeInstanceInformation", "ec2:Describe*",
                         "ec2:CreateSnapshot", "ec2:CreateVolume", "ec2:AttachVolume", "ec2:DetachVolume",
                         "ec2:StopInstances", "ec2:StartInstances"]

Outputs:
  Vpc: {Value: !Ref Vpc}
  Subnets: {Value: !Sub "${SubnetA},${SubnetB},${SubnetC}"}
  WebGroup: {Value: !Ref WebGroup}
  DataGroup: {Value: !Ref DataGroup}
  CacheSubnets: {Value: !Ref CacheSubnets}
  DaxSubnets: {Value: !Ref DaxSubnets}
  DatabaseKey: {Value: !GetAtt DatabaseKey.Arn}
  Secret: {Value: !GetAtt Database.MasterUserSecret.SecretArn}
  Archive: {Value: !Ref Archive}
  Alerts: {Value: !Ref Alerts}
  Compliance: {Value: !Ref Compliance}
  WebProfile: {Value: !Ref WebProfile}
  ManagedProfile: {Value: !Ref ManagedProfile}
  DaxRole: {Value: !GetAtt DaxRole.Arn}
  RecorderRole: {Value: !GetAtt RecorderRole.Arn}
  RunbookRole: {Value: !GetAtt RunbookRole.Arn}
