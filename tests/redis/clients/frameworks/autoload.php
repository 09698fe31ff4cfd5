<?php
// Loads Debian's packages of Laravel and Symfony, and fails if any is missing.
extension_loaded('redis') or exit(1);
foreach (['Cache', 'Config', 'Container', 'Redis'] as $name) require_once "Illuminate/$name/autoload.php";
foreach (['Cache', 'Lock'] as $name) require_once "Symfony/Component/$name/autoload.php";
