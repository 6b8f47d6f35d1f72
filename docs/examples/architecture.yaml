AWSTemplateFormatVersion: "2010-09-09"
Description: A network, an encrypted Multi-AZ database with a replica, a cache, a table with DAX, an alarm, a trail and Config rules

Resources:
  # The network. Instances in ApplicationGroup can reach the database, the cache and DAX.
  Vpc:
    Type: AWS::EC2::VPC
    Properties: {CidrBlock: 10.0.0.0/16, EnableDnsHostnames: true}
  Gateway:
    Type: AWS::EC2::InternetGateway
  GatewayAttachment:
    Type: AWS::EC2::VPCGatewayAttachment
    Properties: {VpcId: !Ref Vpc, InternetGatewayId: !Ref Gateway}
  PublicSubnet:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      CidrBlock: 10.0.0.0/24
      AvailabilityZone: !Select [0, !GetAZs ""]
      MapPublicIpOnLaunch: true
  PublicRoutes:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Vpc}
  DefaultRoute:
    Type: AWS::EC2::Route
    DependsOn: GatewayAttachment
    Properties: {RouteTableId: !Ref PublicRoutes, DestinationCidrBlock: 0.0.0.0/0, GatewayId: !Ref Gateway}
  PublicRoutesAssociation:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {RouteTableId: !Ref PublicRoutes, SubnetId: !Ref PublicSubnet}
  DataSubnetA:
    Type: AWS::EC2::Subnet
    Properties: {VpcId: !Ref Vpc, CidrBlock: 10.0.1.0/24, AvailabilityZone: !Select [0, !GetAZs ""]}
  DataSubnetB:
    Type: AWS::EC2::Subnet
    Properties: {VpcId: !Ref Vpc, CidrBlock: 10.0.2.0/24, AvailabilityZone: !Select [1, !GetAZs ""]}
  DataSubnetC:
    Type: AWS::EC2::Subnet
    Properties: {VpcId: !Ref Vpc, CidrBlock: 10.0.3.0/24, AvailabilityZone: !Select [2, !GetAZs ""]}
  ApplicationGroup:
    Type: AWS::EC2::SecurityGroup
    Properties: {VpcId: !Ref Vpc, GroupDescription: Application servers}
  DataGroup:
    Type: AWS::EC2::SecurityGroup
    Properties:
      VpcId: !Ref Vpc
      GroupDescription: Database, cache and DAX
      SecurityGroupIngress:
        # Each database, cache and DAX node has a port of its own.
        - {IpProtocol: tcp, FromPort: 1024, ToPort: 65535, SourceSecurityGroupId: !Ref ApplicationGroup}

  # The database.
  Key:
    Type: AWS::KMS::Key
    Properties: {Description: Encrypts the database, EnableKeyRotation: true, PendingWindowInDays: 7}
  DatabaseSubnets:
    Type: AWS::RDS::DBSubnetGroup
    Properties:
      DBSubnetGroupDescription: The data subnets
      SubnetIds: [!Ref DataSubnetA, !Ref DataSubnetB, !Ref DataSubnetC]
  DatabaseSecret:
    Type: AWS::SecretsManager::Secret
    Properties:
      GenerateSecretString: {SecretStringTemplate: '{"username": "app"}', GenerateStringKey: password, ExcludePunctuation: true}
  Database:
    Type: AWS::RDS::DBInstance
    # Without this, deleting the stack leaves a final snapshot.
    DeletionPolicy: Delete
    Properties:
      Engine: postgres
      DBInstanceClass: db.t3.micro
      AllocatedStorage: "20"
      DBName: shop
      MasterUsername: app
      MasterUserPassword: !Sub "{{resolve:secretsmanager:${DatabaseSecret}:SecretString:password}}"
      MultiAZ: true
      StorageEncrypted: true
      KmsKeyId: !GetAtt Key.Arn
      DBSubnetGroupName: !Ref DatabaseSubnets
      VPCSecurityGroups: [!Ref DataGroup]
  Replica:
    Type: AWS::RDS::DBInstance
    Properties:
      SourceDBInstanceIdentifier: !Ref Database
      DBInstanceClass: db.t3.micro
      VPCSecurityGroups: [!Ref DataGroup]

  # The cache.
  CacheSubnets:
    Type: AWS::ElastiCache::SubnetGroup
    Properties:
      Description: The data subnets
      SubnetIds: [!Ref DataSubnetA, !Ref DataSubnetB, !Ref DataSubnetC]
  Cache:
    Type: AWS::ElastiCache::ReplicationGroup
    Properties:
      ReplicationGroupDescription: Sessions
      Engine: redis
      CacheNodeType: cache.t3.micro
      NumCacheClusters: 2
      AutomaticFailoverEnabled: true
      MultiAZEnabled: true
      CacheSubnetGroupName: !Ref CacheSubnets
      SecurityGroupIds: [!Ref DataGroup]

  # The table, and DAX in front of it.
  Orders:
    Type: AWS::DynamoDB::Table
    Properties:
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions: [{AttributeName: id, AttributeType: S}]
      KeySchema: [{AttributeName: id, KeyType: HASH}]
      PointInTimeRecoverySpecification: {PointInTimeRecoveryEnabled: true}
  DaxRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: dax.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: orders
          PolicyDocument:
            Version: "2012-10-17"
            Statement: [{Effect: Allow, Action: "dynamodb:*", Resource: !GetAtt Orders.Arn}]
  DaxSubnets:
    Type: AWS::DAX::SubnetGroup
    Properties:
      SubnetIds: [!Ref DataSubnetA, !Ref DataSubnetB, !Ref DataSubnetC]
  Dax:
    Type: AWS::DAX::Cluster
    Properties:
      NodeType: dax.r5.large
      ReplicationFactor: 3
      IAMRoleARN: !GetAtt DaxRole.Arn
      SubnetGroupName: !Ref DaxSubnets
      SecurityGroupIds: [!Ref DataGroup]

  # The alarm.
  Alerts:
    Type: AWS::SNS::Topic
  DatabaseBusy:
    Type: AWS::CloudWatch::Alarm
    Properties:
      Namespace: AWS/RDS
      MetricName: CPUUtilization
      Dimensions: [{Name: DBInstanceIdentifier, Value: !Ref Database}]
      Statistic: Average
      Period: 60
      EvaluationPeriods: 3
      ComparisonOperator: GreaterThanThreshold
      Threshold: 80
      AlarmActions: [!Ref Alerts]

  # The trail and the recorder write to one bucket, which outlives the stack.
  AuditLogs:
    Type: AWS::S3::Bucket
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BucketEncryption:
        ServerSideEncryptionConfiguration: [{ServerSideEncryptionByDefault: {SSEAlgorithm: AES256}}]
  AuditLogsPolicy:
    Type: AWS::S3::BucketPolicy
    Properties:
      Bucket: !Ref AuditLogs
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: [cloudtrail.amazonaws.com, config.amazonaws.com]}
            Action: ["s3:GetBucketAcl", "s3:PutObject"]
            Resource: [!GetAtt AuditLogs.Arn, !Sub "${AuditLogs.Arn}/AWSLogs/${AWS::AccountId}/*"]
            Condition: {StringEquals: {"aws:SourceAccount": !Ref "AWS::AccountId"}}
  Trail:
    Type: AWS::CloudTrail::Trail
    DependsOn: AuditLogsPolicy
    Properties: {S3BucketName: !Ref AuditLogs, IsLogging: true, EnableLogFileValidation: true}

  RecorderRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: config.amazonaws.com}, Action: "sts:AssumeRole"}]
      ManagedPolicyArns: ["arn:aws:iam::aws:policy/service-role/AWS_ConfigRole"]
  Recorder:
    Type: AWS::Config::ConfigurationRecorder
    Properties: {RoleARN: !GetAtt RecorderRole.Arn}
  Channel:
    Type: AWS::Config::DeliveryChannel
    DependsOn: AuditLogsPolicy
    Properties: {S3BucketName: !Ref AuditLogs}
  BucketsEncrypted:
    Type: AWS::Config::ConfigRule
    DependsOn: Recorder
    Properties:
      Source: {Owner: AWS, SourceIdentifier: S3_BUCKET_SERVER_SIDE_ENCRYPTION_ENABLED}
  VolumesEncrypted:
    Type: AWS::Config::ConfigRule
    DependsOn: Recorder
    Properties:
      Source: {Owner: AWS, SourceIdentifier: ENCRYPTED_VOLUMES}
  DatabasesEncrypted:
    Type: AWS::Config::ConfigRule
    DependsOn: Recorder
    Properties:
      Source: {Owner: AWS, SourceIdentifier: RDS_STORAGE_ENCRYPTED}

Outputs:
  Database: {Value: !Sub "${Database.Endpoint.Address}:${Database.Endpoint.Port}"}
  DatabaseSecret: {Value: !Ref DatabaseSecret}
  Replica: {Value: !Sub "${Replica.Endpoint.Address}:${Replica.Endpoint.Port}"}
  Cache: {Value: !Sub "${Cache.PrimaryEndPoint.Address}:${Cache.PrimaryEndPoint.Port}"}
  Table: {Value: !Ref Orders}
  Dax: {Value: !GetAtt Dax.ClusterDiscoveryEndpointURL}
  AuditLogs: {Value: !Ref AuditLogs}
