import routes from "./routes.json";

console.log(`file=${import.meta.env.VITE_FILE} manifest=${import.meta.env.VITE_MANIFEST}`, routes);
