// Money and shares, short enough for a cell.

import { dollars } from '../../format/text';

/** Whole cents, so that a column lines up. Less than a cent keeps its digits, so that it does not look free. */
export function money(usd: number | undefined, isGuess?: boolean): string {
  if (usd === undefined) return '–';
  return `${isGuess ? '≈ ' : ''}${dollars(usd < 0.01 ? usd : Math.round(usd * 100) / 100)}`;
}

export function Cost({ costUsd, isCostGuessed }: { costUsd: number; isCostGuessed: boolean }) {
  return <span title={dollars(costUsd, isCostGuessed)}>{money(costUsd, isCostGuessed)}</span>;
}

export function percent(share: number | undefined): string {
  return share === undefined ? '–' : `${Math.round(100 * share)}%`;
}
