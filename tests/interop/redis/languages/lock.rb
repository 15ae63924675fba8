# redis-rb: what a lock protects, and a script that releases it only for its owner.
# ruby lock.rb PORT SECONDS     prints "writing", then how often it has counted, and how often that failed
require "redis"

RELEASE = "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('del', KEYS[1])"
redis = Redis.new(host: "127.0.0.1", port: ARGV[0].to_i, timeout: 10, reconnect_attempts: 0)
done = failed = 0
puts "writing"
$stdout.flush
stop = Process.clock_gettime(Process::CLOCK_MONOTONIC) + ARGV[1].to_f
while Process.clock_gettime(Process::CLOCK_MONOTONIC) < stop
  begin
    token = rand.to_s
    next sleep 0.002 unless redis.set("lock", token, nx: true, px: 2000)
    redis.set("count", redis.get("count").to_i + 1)
    done += 1
    redis.eval(RELEASE, ["lock"], [token])
  rescue Redis::BaseError
    failed += 1
  end
end
puts "#{done} #{failed} #{redis.get("count")}"
