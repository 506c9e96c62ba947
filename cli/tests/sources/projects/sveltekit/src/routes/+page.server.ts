import { env as settings } from '$env/dynamic/private';
import { env as published } from '$env/dynamic/public';
import { PUBLIC_FILE, PUBLIC_MANIFEST } from '$env/static/public';

export const load = () => ({
	text: `file=${PUBLIC_FILE} manifest=${PUBLIC_MANIFEST} setting=${settings.GREETING} late=${published.PUBLIC_FILE}`
});

export const actions = { default: () => ({}) };
