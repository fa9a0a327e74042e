//! `orc bridge kubernetes`: a pool that starts a pod for each job. See decision 124.

mod api;
mod pod;
mod reconcile;
pub(crate) mod status;

use std::{path::PathBuf, pin::pin};

use orc_client::{
    Client, TaskError, Worker,
    wire::{abilities, pools::POOL_LABEL},
};
use orc_internal::outside::BRIDGE_LABEL;
use serde_json::Value;

use self::{api::Api, pod::PodSettings, reconcile::Pool};
use crate::{Error, presence};

/// The commands of this module.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Runs each job in a pod of its own
    ///
    /// Offers the action run as a pool. Its service account must be allowed to create, list and delete pods and
    /// Secrets in the namespace, and to list its events. The pods connect to the addresses of --addr.
    #[command(
        after_help = "Example:\n  orc bridge kubernetes --namespace orc-jobs --image registry.example.com/orc:0.3.0"
    )]
    Kubernetes(Args),
}

/// The flags of `orc bridge kubernetes`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Id of the pool. No other pool in the namespace may have it, even of another cluster
    #[arg(long, value_name = "ID", default_value = "kubernetes")]
    name: String,
    /// Namespace of the pods
    #[arg(long, value_name = "NAME")]
    namespace: String,
    /// Image of this version of orc, for the worker in each pod
    #[arg(long)]
    image: String,
    /// Image for the scripts that name none [default: --image]
    #[arg(long, value_name = "IMAGE")]
    default_image: Option<String>,
    /// Maximum number of pods
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    /// Label that tasks can require
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = pair)]
    label: Vec<(String, String)>,
    /// Also runs the scripts of pull requests from forks
    #[arg(long)]
    allow_forks: bool,
    /// JSON file with the `metadata` and the `spec` that each pod gets
    #[arg(long, value_name = "FILE")]
    template: Option<PathBuf>,
    /// Variable for scripts
    #[arg(long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Address of the API server [default: from KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT]
    #[arg(long, value_name = "URL")]
    api_url: Option<String>,
    /// Folder with the files `token` and `ca.crt`
    #[arg(long, value_name = "DIR", default_value = "/var/run/secrets/kubernetes.io/serviceaccount")]
    service_account: PathBuf,
}

/// Runs the bridge until `stop` completes. Its pods go on without it. `abilities` are the labels of a pod's worker.
///
/// # Errors
/// Fails if a flag is wrong, or if the cluster rejects the pool.
pub async fn run(
    client: Client,
    command: Command,
    abilities: Vec<(String, String)>,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Error> {
    let Command::Kubernetes(args) = command;
    let settings = settings(&args, &client)?;
    let api = Api::new(args.api_url.as_deref(), &args.service_account, &args.namespace, &args.name)?;
    let own = [(POOL_LABEL, "true"), (BRIDGE_LABEL, "kubernetes"), (abilities::DISK.label, &args.name)];
    let worker = Worker::new(client.clone()).id(&args.name).kind("pool").slots(args.limit);
    let worker = worker.labels(abilities).labels(settings.labels.clone()).labels(own).task_fn("run", refuse);
    let mut stop = pin!(stop);
    let (mut pool, registration) = (Pool::new(&client, &args.name, &api, settings), worker.registration());
    // Older rules would send the tasks themselves, so the pool has no session until the cluster knows claims.
    tokio::select! {
        registered = pool.register(&registration) => registered?,
        () = &mut stop => return Ok(()),
    }
    eprintln!("Pool {} starts up to {} pods in {} · ends on Ctrl-C", args.name, args.limit, args.namespace);
    let report = presence::report(&client, &worker, &api.health);
    tokio::select! {
        ended = worker.run(stop) => Ok(ended?),
        never = report => match never {},
        never = pool.keep_reconciling() => match never {},
    }
}

async fn refuse(_: orc_client::TaskCtx, _: Value) -> Result<(), TaskError> {
    Err(TaskError::new("WORKER_UNFIT", "a pool executes no task itself"))
}

fn settings(args: &Args, client: &Client) -> Result<PodSettings, Error> {
    let template = args.template.as_ref().map(|path| {
        let unusable = |why: String| Error::Usage(format!("--template {}: {why}", path.display()));
        let text = std::fs::read_to_string(path).map_err(|error| unusable(error.to_string()))?;
        let json = serde_json::from_str(text.trim_start_matches('\u{feff}'));
        json.map_err(|error| unusable(format!("the file is not JSON: {error}")))
    });
    // A value may contain a password, which an error of `clap` would repeat.
    let env: Result<_, _> = args.env.iter().map(|text| pair(text)).collect();
    let forks = args.allow_forks.then(|| abilities::FORKS.pair());
    let settings = PodSettings {
        image: args.image.clone(),
        default_image: args.default_image.clone().unwrap_or_else(|| args.image.clone()),
        template: template.transpose()?.unwrap_or_default(),
        addresses: client.nodes().join(","),
        authority: client.ca_pem(),
        labels: args.label.iter().cloned().chain(forks).collect(),
        env: env.map_err(|why| Error::Usage(format!("--env: {why}")))?,
        ..PodSettings::default()
    };
    pod::check(&settings).map_err(Error::Usage)?;
    Ok(settings)
}

fn pair(text: &str) -> Result<(String, String), String> {
    let (name, value) =
        text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
