from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource

NAME = "tagged"


def create(account: Account) -> Fixtures:
    client = account.client("elasticbeanstalk")
    application = {"ApplicationName": NAME}
    version, template = application | {"VersionLabel": NAME}, application | {"TemplateName": NAME}
    platform = {"SolutionStackName": client.list_available_solution_stacks()["SolutionStacks"][0]}
    client.create_application(**application, Tags=TAGS)
    # The other resources belong to an application without tags, so that only their own can cause a denial.
    version["ApplicationName"] = template["ApplicationName"] = "plain"
    client.create_application_version(**version, AutoCreateApplication=True, Tags=TAGS)
    client.create_configuration_template(**template, **platform, Tags=TAGS)
    lifecycle = {"ResourceLifecycleConfig": {"ServiceRole": account.create_service_role("elasticbeanstalk")}}
    # This caller may not create a stack, so the environment has no resources.
    user = account.create_user({"Effect": "Allow", "Action": ["elasticbeanstalk:*", "iam:List*", "s3:*"], "Resource": "*"})
    user.wait_until_allowed()
    environment = {"ApplicationName": "plain", "EnvironmentName": NAME}
    created = user.client("elasticbeanstalk").create_environment(**environment, **platform, Tags=TAGS)
    by_id = {"EnvironmentId": created["EnvironmentId"]}
    swap = {"SourceEnvironmentName": NAME, "DestinationEnvironmentName": "other"}
    resources = [
        Resource(
            "environment",
            created["EnvironmentArn"],
            environment,
            {
                "CreateConfigurationTemplate": by_id,
                "DescribeConfigurationOptions": environment,
                "DescribeEnvironments": {"EnvironmentNames": [NAME]},
                "DescribeEvents": by_id,
                "SwapEnvironmentCNAMEs": swap,
            },
        ),
        Resource(
            "application",
            account.arn("elasticbeanstalk", f"application/{NAME}"),
            application,
            {
                "CreateApplicationVersion": application,
                "DescribeApplications": {"ApplicationNames": [NAME]},
                "DescribeConfigurationOptions": application,
            },
        ),
        Resource(
            "applicationversion",
            account.arn("elasticbeanstalk", f"applicationversion/plain/{NAME}"),
            version,
            {"DescribeApplicationVersions": {"ApplicationName": "plain", "VersionLabels": [NAME]}, "DescribeEvents": version},
        ),
        Resource(
            "configurationtemplate",
            account.arn("elasticbeanstalk", f"configurationtemplate/plain/{NAME}"),
            template,
            {"DescribeEvents": template},
        ),
    ]
    return Fixtures(
        resources,
        overrides={"UpdateApplicationResourceLifecycle": lifecycle, "UpdateTagsForResource": {"TagsToAdd": TAGS}},
        key_members={"iam:PassedToService": lifecycle},
        denied_as_further_action=["iam:PassedToService"],
    )
