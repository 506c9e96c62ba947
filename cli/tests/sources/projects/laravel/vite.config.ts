import { wayfinder } from "@laravel/vite-plugin-wayfinder";
import laravel from "laravel-vite-plugin";

// As in the starter kits, wayfinder runs `php artisan wayfinder:generate`.
export default { plugins: [laravel({ input: ["resources/js/app.ts"] }), wayfinder()] };
