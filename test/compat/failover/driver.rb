# Runs the commands of its input with redis-rb, one at a time (application.ts).

# SETUP

$stdout.sync = true
$stdin.each_line do |line|
  id, *words = line.split
  puts "#{id} ok #{redis.call(*words).inspect}"
rescue StandardError => e
  puts "#{id} error #{e.class} #{e.message.inspect}"
end
