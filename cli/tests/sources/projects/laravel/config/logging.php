<?php

return ['default' => env('LOG_CHANNEL'), 'channels' => ['stderr' => ['driver' => 'errorlog']]];
