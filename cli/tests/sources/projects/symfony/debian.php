<?php

require_once 'Symfony/Bundle/FrameworkBundle/autoload.php';
foreach (['Asset', 'AssetMapper', 'Console', 'Dotenv'] as $component) {
    require_once "Symfony/Component/$component/autoload.php";
}
