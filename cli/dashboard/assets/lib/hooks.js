// Keeps pages current. Nothing is polled while the tab is hidden.
import { createContext, useContext, useEffect, useLayoutEffect, useState } from '../vendor/libraries.min.js';
import { run } from './api.js';

const REFRESH = 'bocage-refresh';
const RETRY_MS = 2000;
// Browsers open six connections to a host. Reads of an app without quorum hang, and must leave room for actions.
const PARALLEL_READS = 4;

/** Holds the server's `session`, and `act`, which opens an action's dialog. */
export const Shell = createContext();
export const useShell = () => useContext(Shell);

export const refreshAll = () => dispatchEvent(new Event(REFRESH));

/** The value of `read`, read again after each `event`. */
export function useEventValue(event, read) {
  const [value, setValue] = useState(read);
  useLayoutEffect(() => {
    const update = () => setValue(read);
    addEventListener(event, update);
    return () => removeEventListener(event, update);
  }, []);
  return value;
}

export const useVisible = () => useEventValue('visibilitychange', () => !document.hidden);

/** Repeats `load`. After a failure, the last result stays beside the `error`. */
export function usePolling(key, load, everyMs) {
  const [state, setState] = useState({});
  const visible = useVisible();
  const refreshes = useEventValue(REFRESH, (count = 0) => count + 1);
  useLayoutEffect(() => {
    if (!visible) return;
    const stop = new AbortController();
    let timer;
    const poll = async () => {
      const result = await load(stop.signal).catch((error) => ({ error }));
      if (stop.signal.aborted) return;
      setState((before) => ({ ...(result.error && before.key === key && before), ...result, key }));
      timer = setTimeout(poll, result.error ? Math.max(RETRY_MS, everyMs / 30) : everyMs);
    };
    poll();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [key, visible, refreshes]);
  return state.key === key ? state : {};
}

const reads = new Set();

async function read(call, signal) {
  while (reads.size >= PARALLEL_READS) await Promise.race(reads).catch(() => {});
  const running = run(call, { signal, allowPartial: true }).finally(() => reads.delete(running));
  reads.add(running);
  return running;
}

/** Polls a command. Returns { data, warnings, error }. */
export const useQuery = (call, everyMs = 3000) =>
  usePolling(JSON.stringify(call), (signal) => read(call, signal), everyMs);

export function useSize(ref) {
  const [size, setSize] = useState({});
  useEffect(() => {
    const observer = new ResizeObserver(([entry]) => setSize(entry.contentRect));
    observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return size;
}
