export default defineNuxtConfig({
  telemetry: false,
  runtimeConfig: { public: { file: "", manifest: "" } },
});
