// Cuts the lists of both doubles into pages.

const SIZE_MAX = 100;
/** A test that counts requests turns the pages of one item off. */
export const paging = { isFussy: true };

/**
 * Answers with one page. `sizeDefault` applies without `per_page`.
 * A caller that names a page of the largest size gets one item of a short list, so that it has to follow the pages.
 */
function page(items, { url, query }, sizeDefault) {
  const number = Number(query.get("page") ?? 1);
  const asked = Math.min(Number(query.get("per_page") ?? sizeDefault), SIZE_MAX);
  const size = paging.isFussy && query.has("page") && asked === SIZE_MAX && items.length <= 1000 ? 1 : asked;
  const last = Math.max(1, Math.ceil(items.length / size));
  const numbers = { prev: number > 1 && number - 1, next: number < last && number + 1, first: 1, last };
  const link = (name) => {
    const target = new URL(url);
    target.searchParams.set("page", numbers[name]);
    return `<${target}>; rel="${name}"`;
  };
  const body = items.slice((number - 1) * size, number * size);
  return { body, number, size, numbers, links: (...names) => names.filter((name) => numbers[name]).map(link).join(", ") };
}

/** GitHub links only to other pages. */
export function pageOfGitHub(items, request) {
  const { body, numbers, links } = page(items, request, 30);
  const link = links(...(numbers.prev ? ["prev", "first"] : []), ...(numbers.next ? ["next", "last"] : []));
  return { status: 200, body, headers: link ? { link } : {} };
}

export function pageOfGitLab(items, request) {
  const { body, number, size, numbers, links } = page(items, request, 20);
  const headers = {
    link: links("prev", "next", "first", "last"),
    "x-page": number,
    "x-per-page": size,
    "x-prev-page": numbers.prev || "",
    "x-next-page": numbers.next || "",
    "x-total": items.length,
    "x-total-pages": numbers.last,
  };
  return { status: 200, body, headers };
}
