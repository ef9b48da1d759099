const { freePorts } = require('../../bench/common/processes')

afterEach(() => jest.restoreAllMocks())

test.each([3_659, 4_045, 5_061])(
  'benchmarks never use port %i, which fetch refuses',
  async (port) => {
    jest.spyOn(Math, 'random').mockReturnValueOnce((port - 3_100) / 2_800)
    expect(await freePorts(1)).not.toEqual([port])
  },
)
