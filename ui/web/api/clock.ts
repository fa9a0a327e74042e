// The time of the cluster. The clock of a browser can be minutes off.

let offsetMs = 0;

/** If a browser hides the `Date` of another node, the last offset stays in use. */
export function setClockFrom(response: Response): void {
  const date = Date.parse(response.headers.get('date') ?? '');
  if (date) offsetMs = date - Date.now();
}

/** Up to a second behind, because the header has whole seconds. */
export function clusterNow(): number {
  return Date.now() + offsetMs;
}
