# Sidekiq at its default settings. Required by `sidekiq`, it defines the job; as a program it is the producer (../workers.test.ts).

require 'sidekiq'

class Record
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch('RUNS_FILE'), "#{number}\n", mode: 'a')
  end
end

if $PROGRAM_NAME == __FILE__
  count = 0
  Record.perform_async(count += 1) until IO.select([$stdin], nil, nil, 0.05)
  puts "added #{count}"
end
