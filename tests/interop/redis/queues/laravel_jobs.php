<?php
// Laravel's Redis queue and its worker, wired as an application does it, at the address in STORE.
//
//     php laravel_jobs.php push CLASS COUNT DELAY_SECONDS
//     php laravel_jobs.php work
//
// Jobs and errors are reported to the file in JOURNAL, because a full store would refuse them.

use Illuminate\Container\Container;
use Illuminate\Contracts;
use Illuminate\Queue;

foreach (["Events", "Queue", "Redis"] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

function record(string $line): void
{
    file_put_contents(getenv("JOURNAL"), "$line\n", FILE_APPEND);
}

class Numbered implements Contracts\Queue\ShouldQueue
{
    use Queue\InteractsWithQueue;

    public function __construct(public int $number, public int $due, public string $padding) {}

    public function handle(): void
    {
        record(time() < $this->due ? "early" : $this->number);
    }
}

class Flaky extends Numbered
{
    public $tries = 3;
    public $backoff = 1;

    public function handle(): void
    {
        if ($this->attempts() == 1) {
            throw new RuntimeException("flaky");
        }
        record("done in attempt {$this->attempts()}");
    }
}

class Broken extends Numbered
{
    public $tries = 2;

    public function handle(): void
    {
        throw new RuntimeException("broken");
    }

    public function failed(): void
    {
        record("given up");
    }
}

class Reporter implements Contracts\Debug\ExceptionHandler
{
    public function report(Throwable $error)
    {
        record("error: {$error->getMessage()}");
    }

    public function shouldReport(Throwable $error)
    {
        return true;
    }

    public function render($request, Throwable $error) {}

    public function renderForConsole($output, Throwable $error) {}
}

[$host, $port] = explode(":", getenv("STORE"));
$app = Container::getInstance();
$events = new Illuminate\Events\Dispatcher($app);
$servers = ["default" => ["host" => $host, "port" => (int) $port]];
$app->instance("redis", new Illuminate\Redis\RedisManager($app, "phpredis", $servers));
$app->instance(Contracts\Container\Container::class, $app);
$app->instance(Contracts\Events\Dispatcher::class, $events);
$app->instance(Contracts\Bus\Dispatcher::class, new Illuminate\Bus\Dispatcher($app));
$queues = new Queue\Capsule\Manager($app);
$queues->addConnection(["driver" => "redis", "queue" => "default", "retry_after" => 90, "block_for" => 1]);

if ($argv[1] == "work") {
    $worker = new Queue\Worker($queues->getQueueManager(), $events, new Reporter(), fn () => false);
    exit($worker->daemon("default", "default", new Queue\WorkerOptions(sleep: 0)));
}

[, , $class, $count, $delay] = $argv;
for ($number = 0; $number < $count; $number++) {
    // With the padding, a job has about 1 kB.
    $job = new $class($number, time() + $delay, bin2hex(random_bytes(300)));
    if ($delay > 0) {
        $queues->getConnection()->later((int) $delay, $job);
    } else {
        $queues->getConnection()->push($job);
    }
}
