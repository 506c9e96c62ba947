<?php

namespace App;

use Symfony\Bundle\FrameworkBundle\FrameworkBundle;
use Symfony\Bundle\FrameworkBundle\Kernel\MicroKernelTrait;
use Symfony\Component\Asset\Packages;
use Symfony\Component\DependencyInjection\Loader\Configurator\ContainerConfigurator;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Component\Routing\Loader\Configurator\RoutingConfigurator;

class Kernel extends \Symfony\Component\HttpKernel\Kernel
{
    use MicroKernelTrait;

    public function registerBundles(): iterable
    {
        yield new FrameworkBundle();
    }

    public function index(Packages $assets): Response
    {
        $setting = $this->container->getParameter('greeting');
        $debug = var_export($this->debug, true);
        $style = $assets->getUrl('site.css');

        return new Response("env=$this->environment debug=$debug file=$_ENV[FILE] setting=$setting asset=$style");
    }

    private function configureContainer(ContainerConfigurator $container): void
    {
        $container->parameters()->set('greeting', '%env(GREETING)%');
        // As in a new project, warming the cache fails without this variable.
        $router = ['default_uri' => '%env(DEFAULT_URI)%'];
        $container->extension('framework', ['router' => $router, 'asset_mapper' => ['paths' => ['assets/']]]);
    }

    private function configureRoutes(RoutingConfigurator $routes): void
    {
        $routes->add('index', '/')->controller([$this, 'index']);
    }
}
