// Calls to the broker. The session is not a cookie, because cookies are also sent to every other port of the host.

/** localStorage, or memory where the browser forbids that. */
export const stored = (() => {
  try { return localStorage; } catch { return {}; }
})();

const TIMEOUT_MS = 60_000;

export async function request(endpoint, parameters, body) {
  const headers = { 'Content-Type': 'application/json', 'Corelog-Session': stored.session ?? '' };
  const options = { method: body ? 'POST' : 'GET', headers, body, signal: AbortSignal.timeout(TIMEOUT_MS) };
  const query = new URLSearchParams(Object.entries(parameters ?? {}).filter(([, value]) => value != null));
  const response = await fetch(`api/${endpoint}?${query}`, options).catch(() => {
    throw new Error('The broker does not respond.');
  });
  if (response.ok) return response;
  const { error } = await response.json().catch(() => ({}));
  throw Object.assign(new Error(error ?? `The request failed with HTTP ${response.status}.`), { status: response.status });
}

export const get = async (endpoint, parameters) => (await request(endpoint, parameters)).json();
export const post = async (endpoint, fields) => (await request(endpoint, {}, JSON.stringify(fields))).json();
