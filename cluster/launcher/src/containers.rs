//! Hosts as containers of docker-compose.yml.

use crate::chaos::Action;
use crate::data_nodes::{CONTAINER_HOST_DIR, DataNode};
use crate::hosts::{Host, Settings};
use crate::last_error::last_error;
use crate::region::{Condition, Driver};
use anyhow::{Context, Result, bail};
use breakwater_types::NodeKind;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::process::Command;

pub struct Containers {
    project: String,
    /// The hosts that docker-compose.yml doesn't have. Their containers are created here.
    added: BTreeSet<DataNode>,
}

const DOCKER: &str = "docker";

fn docker(arguments: &[&str]) -> Result<String> {
    let output = match Command::new(DOCKER).args(arguments).output() {
        Err(e) if e.kind() == ErrorKind::NotFound => {
            bail!("docker isn't installed: `apt-get install docker.io` installs it")
        }
        done => done.context("docker can't be run")?,
    };
    if !output.status.success() {
        bail!("docker {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

impl Containers {
    pub fn new(settings: &Settings) -> Self {
        Containers { project: settings.name.clone(), added: settings.data_nodes.added.clone() }
    }

    fn container(&self, host: &Host) -> String {
        format!("{}-{}", self.project, host.name)
    }

    fn network(&self, name: &str) -> String {
        format!("{}_{name}", self.project)
    }

    fn on_backbone(&self, host: &Host) -> Result<bool> {
        let format = "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}} {{end}}";
        let networks = docker(&["inspect", "--format", format, &self.container(host)])?;
        Ok(networks.split_whitespace().any(|name| name == self.network("backbone")))
    }

    fn inspect(&self, host: &Host, format: &str) -> Option<String> {
        docker(&["inspect", "--format", format, &self.container(host)]).ok()
    }

    fn is_added(&self, host: &Host) -> bool {
        DataNode::parse(host.name.as_str()).is_some_and(|node| self.added.contains(&node))
    }

    /// Starts the container of an added host. It is recreated, because `docker compose up` may have replaced the image
    /// and the networks since it last ran.
    fn start_added(&self, host: &Host) -> Result<()> {
        let edge = docker(&["inspect", "--format", "{{json .}}", &format!("{}-edge", self.project)])?;
        let arguments = self.create_arguments(host, &serde_json::from_str(&edge)?)?;
        self.delete(host)?;
        docker(&arguments.iter().map(String::as_str).collect::<Vec<_>>())?;
        let zone =
            host.zone.as_ref().and_then(|zone| zone.as_str().strip_prefix("az-")).context("the host has no zone")?;
        let container = self.container(host);
        docker(&[
            "network",
            "connect",
            "--alias",
            host.name.as_str(),
            &self.network(&format!("zone-{zone}")),
            &container,
        ])?;
        docker(&["start", &container]).map(|_| ())
    }

    /// The arguments that create a container like those of `x-host` in docker-compose.yml. `edge` is the description of the
    /// edge's container, which has the image, the environment and the folder of hosts that compose has chosen.
    fn create_arguments(&self, host: &Host, edge: &Value) -> Result<Vec<String>> {
        let list = |list: &Value| list.as_array().cloned().unwrap_or_default();
        let mount = list(&edge["Mounts"]).into_iter().find(|mount| mount["Destination"] == CONTAINER_HOST_DIR);
        let hosts = mount.as_ref().and_then(|mount| mount["Source"].as_str()?.strip_suffix("edge"));
        let hosts = hosts.context("the edge's container doesn't mount its host's folder")?;
        let name = host.name.as_str();
        let mut options = vec![
            ("--name", self.container(host)),
            ("--hostname", name.to_owned()),
            ("--volume", format!("{hosts}{name}:{CONTAINER_HOST_DIR}")),
            ("--network", self.network("backbone")),
            ("--ip", host.address.to_string()),
            ("--network-alias", name.to_owned()),
            ("--cap-add", "NET_ADMIN".to_owned()),
            ("--stop-timeout", "12".to_owned()),
        ];
        for (option, values) in [("--env", &edge["Config"]["Env"]), ("--add-host", &edge["HostConfig"]["ExtraHosts"])] {
            options.extend(list(values).iter().filter_map(|value| Some((option, value.as_str()?.to_owned()))));
        }
        // With these labels, `docker compose down --remove-orphans` removes the container.
        let project = edge["Config"]["Labels"]["com.docker.compose.project"].as_str().unwrap_or(&self.project);
        let labels = [
            ("project", project),
            ("service", name),
            ("oneoff", "False"),
            ("container-number", "1"),
            ("config-hash", ""),
        ];
        options.extend(labels.map(|(label, value)| ("--label", format!("com.docker.compose.{label}={value}"))));
        let image = edge["Image"].as_str().context("the edge's container has no image")?;
        let options = options.into_iter().flat_map(|(option, value)| [option.to_owned(), value]);
        Ok(["create".to_owned()].into_iter().chain(options).chain([image.to_owned()]).collect())
    }
}

impl Driver for Containers {
    fn start(&self, host: &Host) -> Result<()> {
        if self.is_added(host) && !self.is_up(host) {
            return self.start_added(host);
        }
        docker(&["start", &self.container(host)]).map(|_| ())
    }
    fn delete(&self, host: &Host) -> Result<()> {
        if self.inspect(host, "{{.Id}}").is_none() {
            return Ok(());
        }
        docker(&["rm", "--force", &self.container(host)]).map(|_| ())
    }
    fn published(&self, host: &Host, port: u16) -> Option<u16> {
        let addresses = docker(&["port", &self.container(host), &format!("{port}/tcp")]).ok()?;
        addresses.lines().next()?.rsplit(':').next()?.parse().ok()
    }
    fn stop(&self, host: &Host) -> Result<()> {
        // `docker compose up` doesn't create the containers of added hosts.
        if self.is_added(host) && !self.is_up(host) {
            return Ok(());
        }
        docker(&["stop", "-t", "12", &self.container(host)]).map(|_| ())
    }
    fn kill(&self, host: &Host) -> Result<()> {
        if !self.is_up(host) {
            return Ok(());
        }
        docker(&["kill", &self.container(host)]).map(|_| ())
    }
    fn kill_at_once(&self, hosts: &[&Host]) -> Result<()> {
        let names: Vec<String> = hosts.iter().filter(|h| self.is_up(h)).map(|h| self.container(h)).collect();
        if names.is_empty() {
            return Ok(());
        }
        let mut arguments = vec!["kill"];
        arguments.extend(names.iter().map(String::as_str));
        docker(&arguments).map(|_| ())
    }
    fn kill_node(&self, host: &Host) -> Result<()> {
        let kill = "read -r pid rest </var/lib/breakwater/run/node.pid && kill -KILL \"$pid\"";
        docker(&["exec", &self.container(host), "sh", "-c", kill]).map(|_| ())
    }
    /// The agent is the container's first process: all others end with it.
    fn kill_agent(&self, host: &Host) -> Result<()> {
        self.kill(host)
    }
    fn pause(&self, host: &Host) -> Result<()> {
        // Docker refuses to pause a container twice.
        if self.inspect(host, "{{.State.Paused}}").as_deref() == Some("true") {
            return Ok(());
        }
        docker(&["pause", &self.container(host)]).map(|_| ())
    }
    fn resume(&self, host: &Host) -> Result<()> {
        docker(&["unpause", &self.container(host)]).map(|_| ())
    }
    /// Off the backbone, on which everything that nodes say to each other goes: hosts that are cut off together are
    /// cut off from each other too.
    fn cut(&self, host: &Host, _together: &[&Host]) -> Result<()> {
        if !self.on_backbone(host)? {
            return Ok(());
        }
        docker(&["network", "disconnect", &self.network("backbone"), &self.container(host)]).map(|_| ())
    }
    fn isolate(&self, _host: &Host, _edge: Option<&Host>) -> Result<()> {
        bail!("a container has one way in, for hosts and clients: cut it")
    }
    fn arm(&self, _host: &Host, _plan: &str) -> Result<()> {
        bail!("fault points of nodes in containers are set by their settings")
    }
    fn heal(&self, host: &Host) -> Result<()> {
        if self.on_backbone(host)? {
            return Ok(());
        }
        let (network, container) = (self.network("backbone"), self.container(host));
        // The address of before, which the others know, and on which the node still listens.
        let address = host.address.to_string();
        docker(&["network", "connect", "--ip", &address, "--alias", host.name.as_str(), &network, &container])
            .map(|_| ())
    }
    fn wipe(&self, host: &Host) -> Result<()> {
        if self.is_up(host) {
            bail!("{} is running", host.name);
        }
        let container = self.container(host);
        // In a container, as what it stored belongs to its user.
        let image = docker(&["inspect", "--format", "{{.Config.Image}}", &container])?;
        let remove = "rm -rf /var/lib/breakwater/data && mkdir /var/lib/breakwater/data";
        let shell = ["--entrypoint", "/bin/sh", &image, "-ec", remove];
        docker(&[&["run", "--rm", "--network", "none", "--volumes-from", &container], &shell[..]].concat()).map(|_| ())
    }
    fn is_up(&self, host: &Host) -> bool {
        self.inspect(host, "{{.State.Running}}").as_deref() == Some("true")
    }
    fn is_down(&self, host: &Host) -> bool {
        !self.is_up(host)
    }
    fn last_error(&self, host: &Host) -> Option<String> {
        // Both write there, each to one of its streams.
        let output = Command::new(DOCKER).args(["logs", "--tail", "100", &self.container(host)]).output().ok()?;
        let log = [output.stdout, output.stderr].concat();
        let log = String::from_utf8_lossy(&log);
        last_error(&log, host.kind.binary()).or_else(|| last_error(&log, NodeKind::Agent.binary()))
    }
    /// A network is the container's own, whether it runs or not.
    fn bears_down(&self, action: Action) -> bool {
        use Action::{Cut, Heal, Replace, Restart, Start, Wipe};
        matches!(action, Start | Restart | Wipe | Replace | Cut | Heal)
    }
    fn condition(&self, host: &Host) -> Option<Condition> {
        let state = self.inspect(host, "{{.State.Status}} {{.State.ExitCode}}")?;
        match state.split_once(' ')? {
            ("running", _) if !self.on_backbone(host).ok()? => Some(Condition::new("cut", "off the backbone network")),
            ("running", _) => None,
            ("paused", _) => Some(Condition::new("paused", "docker pause")),
            (state, "137") => Some(Condition::new("down", format!("{state}: killed"))),
            (state, code) => Some(Condition::new("down", format!("{state}: exit status {code}"))),
        }
    }
    fn exists(&self) -> Result<bool> {
        let name = format!("name=^{}-edge$", self.project);
        Ok(!docker(&["ps", "--all", "--quiet", "--filter", &name])?.is_empty())
    }
    fn page(&self, host: &Host, port: u16) -> Option<SocketAddr> {
        self.is_up(host).then(|| SocketAddr::new(host.address, port))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosts::Place;
    use serde_json::json;

    #[test]
    fn an_added_host_gets_the_image_environment_and_folder_of_the_other_containers() {
        let settings = Settings::new("breakwater");
        let host = Place::Containers.data_host(&settings, DataNode { zone: 'b', number: 2 }).unwrap();
        let edge = json!({
            "Image": "sha256:1f",
            "Config": {"Env": ["BREAKWATER_HOST_APT=true"], "Labels": {"com.docker.compose.project": "main"}},
            "HostConfig": {"ExtraHosts": ["edge:172.29.0.10"]},
            "Mounts": [{"Source": "/srv/breakwater/hosts/edge", "Destination": "/var/lib/breakwater"}],
        });
        let arguments = Containers::new(&settings).create_arguments(&host, &edge).unwrap().join(" ");
        for part in [
            "create --name breakwater-dynamo-node-b2 ",
            " --volume /srv/breakwater/hosts/dynamo-node-b2:/var/lib/breakwater ",
            " --network breakwater_backbone --ip 172.29.2.22 ",
            " --env BREAKWATER_HOST_APT=true --add-host edge:172.29.0.10 ",
            " --label com.docker.compose.project=main ",
        ] {
            assert!(arguments.contains(part), "{part}: {arguments}");
        }
        assert!(arguments.ends_with(" sha256:1f"), "{arguments}");
    }
}
