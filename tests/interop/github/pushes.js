// Applies the protection of `main` to a push in git's protocol.

const FLUSH = "0000";

const packet = (text) => (Buffer.byteLength(text) + 4).toString(16).padStart(4, "0") + text;

/**
 * Returns the answer to a push that the double refuses. It then changes no ref.
 * `double.refusePush({ sha, isForced })` returns the `reason` of git's report and the `text` that explains it.
 */
export function refusedPush(double, request) {
  const { commands, capabilities, pack } = parse(request);
  const { old, sha } = commands.find(({ ref }) => ref === `refs/heads/${double.repository.defaultBranch}`) ?? {};
  if (!sha || !double.protection) return undefined;
  if (pack.length > 0) double.repository.unpack(pack);
  const refused = double.refusePush({ sha, isForced: !double.repository.contains(sha, old) });
  if (!refused) return undefined;
  const lines = ["unpack ok\n", ...commands.map(({ ref }) => `ng ${ref} ${refused.reason}\n`)];
  const report = lines.map(packet).join("") + FLUSH;
  // Only a client that asks for the side band gets the explanation.
  if (!capabilities.includes("side-band-64k")) return report;
  return packet(`\x02${refused.text}\n`) + packet(`\x01${report}`) + FLUSH;
}

/** The refs that the program `git` reads before it pushes. */
export const advertisement = (repository) =>
  packet("# service=git-receive-pack\n") + FLUSH + repository.git("receive-pack", "--advertise-refs", ".");

function parse(request) {
  const [commands, capabilities] = [[], []];
  let start = 0;
  let length;
  while ((length = parseInt(request.toString("ascii", start, start + 4), 16)) > 0) {
    const [command, offered = ""] = request.toString("utf8", start + 4, start + length).trim().split("\0");
    const [old, sha, ref] = command.split(" ");
    commands.push({ old, sha, ref });
    capabilities.push(...offered.split(" "));
    start += length;
  }
  return { commands, capabilities, pack: request.subarray(start + FLUSH.length) };
}
