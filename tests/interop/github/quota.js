// The rate limit of a double. A test may set each field.

export class Quota {
  used = 0;
  /** The end of the period, in seconds since 1970. The first request starts a period. */
  resetAt = 0;

  constructor(limit, periodSeconds) {
    Object.assign(this, { limit, periodSeconds });
  }

  get remaining() {
    return Math.max(0, this.limit - this.used);
  }

  /** Starts a new period if the last one is over. */
  renew() {
    if (Date.now() < this.resetAt * 1000) return;
    this.used = 0;
    this.resetAt = Math.floor(Date.now() / 1000) + this.periodSeconds;
  }
}
