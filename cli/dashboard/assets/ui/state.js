// The colours of the states that the CLI reports.
import { badge } from './basics.js';

const STATES = {
  good: ['healthy', 'running', 'complete', 'up', 'passed'],
  info: ['starting', 'checking', 'open'],
  warn: ['degraded', 'repairing', 'draining'],
  bad: ['down', 'failed', 'unreachable'],
};

export const toneOf = (state) => Object.keys(STATES).find((tone) => STATES[tone].includes(state)) ?? 'idle';
export const stateBadge = (state) => badge(toneOf(state), state);
