import js from '@eslint/js';
import globals from 'globals';

export default [
  js.configs.recommended,
  // Components see the globals of a service worker.
  { ignores: ['cli/dashboard/**'], languageOptions: { globals: globals.serviceworker } },
  { files: ['cli/dashboard/assets/**/*.js'], languageOptions: { globals: globals.browser } },
  { files: ['cli/dashboard/**/*.mjs'], languageOptions: { globals: globals.nodeBuiltin } },
];
