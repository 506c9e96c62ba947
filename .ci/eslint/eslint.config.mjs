import js from '@eslint/js';
import globals from 'globals';

// Components see the globals of a service worker.
export default [js.configs.recommended, { languageOptions: { globals: globals.serviceworker } }];
