<?php

use Illuminate\Contracts;
use Illuminate\Foundation;
use Illuminate\Support\Facades\{Artisan, DB, Route, Vite};

require __DIR__.'/../vendor/autoload.php';

$app = new Foundation\Application(dirname(__DIR__));
$app->singleton(Contracts\Http\Kernel::class, Foundation\Http\Kernel::class);
$app->singleton(Contracts\Console\Kernel::class, Foundation\Console\Kernel::class);
$app->singleton(Contracts\Debug\ExceptionHandler::class, Foundation\Exceptions\Handler::class);

$app->booted(function () use ($app) {
    Route::get('/', fn () => sprintf(
        'env=%s setting=%s key=%s migrations=%d asset=%s',
        $app->environment(),
        env('GREETING'),
        decrypt(encrypt('works')),
        DB::table('migrations')->count(),
        parse_url(Vite::asset('resources/js/app.ts'), PHP_URL_PATH),
    ));
    Route::get('/known-only-to-php', fn () => '');

    // Debian does not package Wayfinder's PHP half.
    Artisan::command('wayfinder:generate', function () {
        $paths = array_map(fn ($route) => $route->uri(), Route::getRoutes()->getRoutes());
        file_put_contents(resource_path('js/routes.json'), json_encode($paths));
    });
});

return $app;
