// A CDK application with nothing specific to Breakwater. `--context release=2` changes it.
import { App, CfnOutput, Duration, RemovalPolicy, Stack, Tags } from "aws-cdk-lib";
import * as dynamodb from "aws-cdk-lib/aws-dynamodb";
import * as ec2 from "aws-cdk-lib/aws-ec2";
import * as elasticache from "aws-cdk-lib/aws-elasticache";
import * as rds from "aws-cdk-lib/aws-rds";
import * as s3 from "aws-cdk-lib/aws-s3";

const app = new App();
const release = Number(app.node.tryGetContext("release") ?? 1);
const env = { account: process.env.CDK_DEFAULT_ACCOUNT, region: process.env.CDK_DEFAULT_REGION };
const stack = new Stack(app, "Shop", { env });
const removalPolicy = RemovalPolicy.DESTROY;
const micro = ec2.InstanceType.of(ec2.InstanceClass.T3, ec2.InstanceSize.MICRO);

const vpc = new ec2.Vpc(stack, "Network", { maxAzs: 2, natGateways: 1 });
const server = new ec2.Instance(stack, "Server", {
  vpc,
  instanceType: micro,
  machineImage: ec2.MachineImage.latestAmazonLinux2023(),
});

const database = new rds.DatabaseInstance(stack, "Database", {
  vpc,
  engine: rds.DatabaseInstanceEngine.postgres({ version: rds.PostgresEngineVersion.VER_15 }),
  instanceType: micro,
  allocatedStorage: 20,
  storageEncrypted: true,
  removalPolicy,
});
database.connections.allowDefaultPortFrom(server);
database.secret.grantRead(server);

const cacheSubnets = new elasticache.CfnSubnetGroup(stack, "CacheSubnets", {
  description: "The private subnets",
  subnetIds: vpc.privateSubnets.map((subnet) => subnet.subnetId),
});
const cacheFirewall = new ec2.SecurityGroup(stack, "CacheFirewall", { vpc });
cacheFirewall.connections.allowFrom(server, ec2.Port.tcp(6379));
const cache = new elasticache.CfnReplicationGroup(stack, "Cache", {
  replicationGroupDescription: "Sessions",
  engine: "redis",
  cacheNodeType: "cache.t3.micro",
  numCacheClusters: 2,
  automaticFailoverEnabled: true,
  cacheSubnetGroupName: cacheSubnets.ref,
  securityGroupIds: [cacheFirewall.securityGroupId],
});

const orders = new dynamodb.TableV2(stack, "Orders", {
  partitionKey: { name: "id", type: dynamodb.AttributeType.STRING },
  removalPolicy,
});
orders.grantReadWriteData(server);

const invoices = new s3.Bucket(stack, "Invoices", { versioned: true, enforceSSL: true, autoDeleteObjects: true, removalPolicy });
invoices.grantReadWrite(server);

const alarm = database.metricCPUUtilization({ period: Duration.minutes(1) }).createAlarm(stack, "Busy", {
  threshold: release === 1 ? 90 : 80,
  evaluationPeriods: 3,
});

if (release > 1) {
  Tags.of(stack).add("team", "checkout");
}

const outputs = {
  VpcId: vpc.vpcId,
  InstanceId: server.instanceId,
  DatabaseId: database.instanceIdentifier,
  SecretArn: database.secret.secretArn,
  CacheId: cache.ref,
  TableName: orders.tableName,
  BucketName: invoices.bucketName,
  AlarmName: alarm.alarmName,
};
for (const [name, value] of Object.entries(outputs)) {
  new CfnOutput(stack, name, { value });
}
